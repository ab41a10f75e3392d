// Example rules for the SecOps agent. Rules can only forbid actions; Picket's own limits always apply.
// Apply them with `picket policy rules secops policies/secops.cedar`.

@id("secops-may-act")
permit (principal == Picket::Agent::"secops", action, resource);

@id("nobody-cuts-off-what-many-depend-on")
forbid (principal, action == Picket::Action::"quarantine", resource)
when { resource.tier == 1 && resource.dependants > 3 };
