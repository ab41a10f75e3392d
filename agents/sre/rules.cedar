// Example rules for the SRE agent. Rules can only forbid actions; Picket's own limits always apply.
// Apply them with `picket policy rules sre policies/sre.cedar`; try a change with `picket policy replay` first.

@id("sre-may-act")
permit (principal == Picket::Agent::"sre", action, resource);

@id("restarts-wait-for-their-turn")
forbid (principal, action == Picket::Action::"rollout_restart", resource)
when { resource.foreign_rollout };

// A mitigation is never certain, and a person always decides on it.
@id("what-cannot-be-taken-back-needs-certainty")
forbid (principal, action, resource)
when { !context.reversible && resource.tier == 1 && context.confidence < 90 }
unless { context.cause == "mitigation" };
