// Example rules for the FinOps agent. Rules can only forbid actions; Picket's own limits always apply.
// Apply them with `picket policy rules finops policies/finops.cedar`.

@id("finops-may-act")
permit (principal == Picket::Agent::"finops", action, resource);

@id("savings-wait-for-the-night-on-tier-1")
forbid (principal, action, resource)
when { resource.tier == 1 && context.hour >= 6 && context.hour < 20 };

@id("who-said-no-to-rightsizing")
forbid (principal, action in [Picket::Action::"set_resources", Picket::Action::"scale"], resource)
when { resource.hasTag("rightsizing") && resource.getTag("rightsizing") == "never" };
