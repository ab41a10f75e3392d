//! The table of routes, with the role that each needs.
//!
//! A list takes a [`crate::list::ListQuery`] and returns a [`crate::list::Page`]. A POST needs the
//! header `x-picket: 1`. Unless its description says otherwise, it takes a
//! [`crate::wire::CommandRequest`] and returns a [`crate::wire::CommandResult`].

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};

/// Each role may do what the ones before it may.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    #[default]
    Viewer,
    Approver,
    Operator,
    Admin,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The path. `{id}` stands for the incident, entry, finding, cluster, agent or tool.
    pub path: &'static str,
    pub is_post: bool,
    /// True if it can change something. A POST may also only carry the arguments of a read.
    pub is_write: bool,
    /// The least role. It must also cover what the request concerns.
    pub role: Role,
}

impl Route {
    /// Returns the path for one id.
    #[must_use]
    pub fn of(&self, id: &str) -> String {
        self.path.replace("{id}", &encode(id))
    }
}

const fn get(path: &'static str) -> Route {
    Route {
        path,
        is_post: false,
        is_write: false,
        role: Role::Viewer,
    }
}

const fn post(path: &'static str, role: Role) -> Route {
    Route {
        path,
        is_post: true,
        is_write: true,
        role,
    }
}

const fn read_by_post(path: &'static str) -> Route {
    Route {
        is_post: true,
        ..get(path)
    }
}

/// Returns a [`crate::wire::Snapshot`].
pub const SNAPSHOT: Route = get("/api/snapshot");
/// Streams the events `snapshot` and `delta`.
pub const EVENTS: Route = get("/api/events");
/// Returns [`crate::status::Me`].
pub const ME: Route = get("/api/me");
/// Streams the event `status`, a [`crate::status::Status`]. Its last event is `ended` if the
/// session ends.
pub const LIVE: Route = get("/api/live");
/// Returns an [`crate::status::Overview`].
pub const OVERVIEW: Route = get("/api/overview");
/// Returns [`crate::status::Results`].
pub const RESULTS: Route = get("/api/results");
/// Takes a [`crate::report::ReportRequest`] as its query, and returns a [`crate::report::ReportPage`].
pub const REPORT: Route = get("/api/report");
/// Downloads the same report, as do the next two.
pub const REPORT_MARKDOWN: Route = get("/api/report.md");
pub const REPORT_CSV: Route = get("/api/report.csv");
pub const REPORT_JSON: Route = get("/api/report.json");
/// Lists [`crate::wire::Incident`]s, newest first. Open ones (`state=open`, `state=needs_person`)
/// are listed worst first.
pub const INCIDENTS: Route = get("/api/incidents");
/// Returns an [`crate::incidents::IncidentDetail`].
pub const INCIDENT: Route = get("/api/incidents/{id}");
/// Takes a [`crate::incidents::JudgeRequest`].
pub const JUDGE: Route = post("/api/incidents/{id}/judge", Role::Approver);
/// Takes a [`crate::ask::MarkRequest`].
pub const MARK_CONCLUSION: Route = post("/api/incidents/{id}/mark-conclusion", Role::Operator);
/// Returns an array of [`crate::ask::ModelRecord`]s.
pub const CONCLUSIONS: Route = get("/api/conclusions");
pub const ACKNOWLEDGE: Route = post("/api/incidents/{id}/acknowledge", Role::Approver);
/// Takes a [`crate::steering::NoteRequest`].
pub const NOTE: Route = post("/api/incidents/{id}/note", Role::Approver);
/// Lifts the incident's denials, and asks its agent for a new proposal.
pub const ASK_AGAIN: Route = post("/api/incidents/{id}/ask-again", Role::Approver);
/// Takes `?cluster=NAME` and returns an array of [`crate::steering::Mute`]s.
pub const MUTES: Route = get("/api/mutes");
/// Takes a [`crate::steering::MuteRequest`].
pub const MUTE: Route = post("/api/mute", Role::Operator);
pub const UNMUTE: Route = post("/api/mutes/{id}/unmute", Role::Operator);
/// Takes `?cluster=NAME` and returns an array of [`crate::page_settings::PageSetting`]s.
pub const PAGE_SETTINGS: Route = get("/api/page-settings");
/// Takes `?is_needed=BOOL` and returns a [`crate::page_settings::PageTuning`].
pub const PAGE_TUNING: Route = get("/api/incidents/{id}/page-tuning");
/// Takes a [`crate::page_settings::PageVerdict`].
pub const JUDGE_PAGE: Route = post("/api/incidents/{id}/judge-page", Role::Operator);
pub const END_PAGE_SETTING: Route = post("/api/page-settings/{id}/take-back", Role::Operator);
/// Takes `?service=CLUSTER/NAMESPACE/NAME` and returns [`crate::steering::ServiceControls`].
pub const SERVICE_CONTROLS: Route = get("/api/service-controls");
/// Takes an [`crate::steering::ActionRequest`].
pub const REQUEST_ACTION: Route = post("/api/request-action", Role::Operator);
/// Takes the same, and returns an [`crate::steering::ActionReview`].
pub const REVIEW_ACTION: Route = Route {
    role: Role::Operator,
    ..read_by_post("/api/request-action/review")
};
/// Passes the command line's query on to the SRE agent. Returns its answer, or else `null`.
pub const QUERY_ACTION: Route = Route {
    role: Role::Operator,
    ..read_by_post("/api/action-query")
};
/// Takes a list's cluster and search, and returns an array of [`crate::playbooks::Playbook`]s.
pub const PLAYBOOKS: Route = get("/api/playbooks");
/// Takes a [`crate::playbooks::PlaybookRequest`], as do the next two.
pub const APPROVE_PLAYBOOK: Route = post("/api/approve-playbook", Role::Admin);
pub const REVOKE_PLAYBOOK: Route = post("/api/revoke-playbook", Role::Operator);
pub const RESUME_PLAYBOOK: Route = post("/api/resume-playbook", Role::Operator);
/// Returns a [`crate::steering::RequestSwitch`].
pub const REQUEST_SWITCH: Route = get("/api/request-switch");
/// Takes a [`crate::steering::SwitchRequest`]. Only an admin may allow requests.
pub const ALLOW_REQUESTS: Route = post("/api/allow-requests", Role::Operator);
/// Returns [`crate::steering::Suggesters`].
pub const SUGGESTERS: Route = get("/api/suggesters");
/// Takes a [`crate::steering::SwitchRequest`]. Only an admin may allow suggestions.
pub const ALLOW_SUGGESTIONS: Route = post("/api/allow-suggestions", Role::Operator);
/// Lets the models of a suspended owner, such as `user:kim`, suggest again.
pub const RESUME_SUGGESTER: Route = post("/api/suggesters/{id}/resume", Role::Admin);
/// Downloads the confirmed post-mortem, or else a draft.
pub const POST_MORTEM: Route = get("/api/incidents/{id}/post-mortem.md");
/// Takes a [`crate::incidents::PostMortemRequest`].
pub const CONFIRM_POST_MORTEM: Route = post("/api/incidents/{id}/post-mortem", Role::Approver);
/// Returns an array of [`crate::ask::Tool`]s.
pub const TOOLS: Route = get("/api/tools");
/// Takes the tool's arguments as a JSON object and returns a [`crate::ask::ToolResult`].
pub const CALL_TOOL: Route = read_by_post("/api/tools/{id}");
/// Takes a [`crate::ask::Question`] and returns an [`crate::ask::Answer`].
pub const ASK: Route = read_by_post("/api/ask");
/// Lists [`crate::wire::Entry`]s, newest first.
pub const ENTRIES: Route = get("/api/entries");
/// Returns an [`crate::wire::Entry`].
pub const ENTRY: Route = get("/api/entries/{id}");
pub const APPROVE: Route = post("/api/entries/{id}/approve", Role::Approver);
pub const DENY: Route = post("/api/entries/{id}/deny", Role::Approver);
pub const UNDO: Route = post("/api/entries/{id}/undo", Role::Operator);
pub const RESOLVE: Route = post("/api/entries/{id}/resolve", Role::Operator);
pub const STOP: Route = post("/api/stop", Role::Viewer);
pub const RESUME: Route = post("/api/resume", Role::Operator);
/// Gives back the phases and grants that the last STOP took.
pub const RESTORE_AUTONOMY: Route = post("/api/restore-autonomy", Role::Admin);
/// Returns [`crate::approvals::Approvals`].
pub const APPROVALS: Route = get("/api/approvals");
pub const APPROVE_REQUEST: Route = post("/api/requests/{id}/approve", Role::Admin);
pub const DENY_REQUEST: Route = post("/api/requests/{id}/deny", Role::Admin);
/// Takes a list's query and returns [`crate::findings::Findings`].
pub const FINDINGS: Route = get("/api/findings");
/// Returns a [`crate::findings::Finding`].
pub const FINDING: Route = get("/api/findings/{id}");
/// Takes an [`crate::findings::AcceptRequest`].
pub const ACCEPT: Route = post("/api/findings/{id}/accept", Role::Operator);
/// Takes [`crate::findings::AcceptManyRequest`].
pub const ACCEPT_MANY: Route = post("/api/accept-findings", Role::Operator);
/// Returns an array of [`crate::services::Cluster`]s.
pub const CLUSTERS: Route = get("/api/clusters");
/// Returns the cluster's whole [`crate::services::Graph`].
pub const SERVICES: Route = get("/api/clusters/{id}/services");
/// Lists the [`crate::services::Node`]s of all clusters, worst first.
pub const ALL_SERVICES: Route = get("/api/services");
/// Takes a list's cluster and search, and returns an array of [`crate::search::Group`]s.
pub const SEARCH: Route = get("/api/search");
pub const GRANT_ASSIST: Route = post("/api/clusters/{id}/grant-assist", Role::Admin);
pub const REVOKE_ASSIST: Route = post("/api/clusters/{id}/revoke-assist", Role::Operator);
pub const RESET_BREAKER: Route = post("/api/clusters/{id}/reset-breaker", Role::Operator);
/// Returns an [`crate::agents::AgentDetail`].
pub const AGENT: Route = get("/api/agents/{id}");
/// Takes a [`crate::agents::PhaseRequest`]. Only an admin may raise a phase.
pub const PHASE: Route = post("/api/agents/{id}/phase", Role::Operator);
/// Takes a list's query and returns a [`crate::agents::ShadowReport`].
pub const SHADOW: Route = get("/api/agents/{id}/shadow");
/// Downloads the shadow report.
pub const SHADOW_CSV: Route = get("/api/agents/{id}/shadow.csv");
/// Takes a list's query and returns [`crate::agents::Savings`].
pub const SAVINGS: Route = get("/api/agents/{id}/savings");
/// Takes a list's query and returns [`crate::findings::Security`].
pub const SECURITY: Route = get("/api/agents/{id}/security");
/// Returns a [`crate::policy::PolicyPage`].
pub const POLICY: Route = get("/api/agents/{id}/policy");
/// Takes a [`crate::policy::PolicyRequest`] and returns a [`crate::policy::Validation`].
pub const VALIDATE_POLICY: Route = read_by_post("/api/agents/{id}/policy/validate");
/// Takes a [`crate::policy::PolicyRequest`] and returns a [`crate::policy::Preview`].
pub const PREVIEW_POLICY: Route = read_by_post("/api/agents/{id}/policy/preview");
/// Takes a [`crate::policy::PolicyRequest`]. Only an admin may loosen the policy.
pub const SAVE_POLICY: Route = post("/api/agents/{id}/policy/save", Role::Operator);
/// Returns an array of [`crate::policy::PolicyVersion`]s, newest first.
pub const POLICY_VERSIONS: Route = get("/api/agents/{id}/policy/versions");
/// Takes `?from=VERSION&to=VERSION` and returns an array of [`crate::wire::Change`]s.
pub const COMPARE_POLICY: Route = get("/api/agents/{id}/policy/compare");
/// Takes `?service=CLUSTER/NAMESPACE/NAME` and returns a [`crate::restrictions::ServicePolicy`].
pub const SERVICE_POLICY: Route = get("/api/service-policy");
/// Takes `?cluster=NAME` and returns [`crate::restrictions::Restrictions`].
pub const RESTRICTIONS: Route = get("/api/restrictions");
/// Takes a [`crate::restrictions::RestrictionRequest`].
pub const RESTRICT: Route = post("/api/restrict", Role::Operator);
/// Takes the same, and returns the [`crate::restrictions::Restriction`] that it would add.
pub const CHECK_RESTRICTION: Route = Route {
    role: Role::Operator,
    ..read_by_post("/api/restrict/check")
};
pub const END_RESTRICTION: Route = post("/api/restrictions/{id}/end", Role::Operator);
/// Lists [`crate::audit::AuditRow`]s, newest first.
pub const AUDIT: Route = get("/api/audit");
/// Returns a [`crate::audit::Verification`].
pub const VERIFY_AUDIT: Route = get("/api/audit/verify");
/// Downloads the records that a list's query selects.
pub const AUDIT_CSV: Route = get("/api/audit/export.csv");
/// Downloads the same records as JSON Lines.
pub const AUDIT_JSONL: Route = get("/api/audit/export.jsonl");
/// Returns an [`crate::access::AccessPage`].
pub const ACCESS: Route = Route {
    role: Role::Admin,
    ..get("/api/access")
};
/// Takes a [`crate::access::BindingRequest`].
pub const BIND: Route = post("/api/access/bind", Role::Admin);
/// Takes a [`crate::access::BindingRequest`].
pub const UNBIND: Route = post("/api/access/unbind", Role::Admin);
/// Takes a [`crate::access::SecondAdminRequest`].
pub const SECOND_ADMIN: Route = post("/api/access/second-admin", Role::Admin);

/// The server refuses every route under `/api/` that is not listed here.
pub const ROUTES: &[Route] = &[
    SNAPSHOT,
    EVENTS,
    ME,
    LIVE,
    OVERVIEW,
    RESULTS,
    REPORT,
    REPORT_MARKDOWN,
    REPORT_CSV,
    REPORT_JSON,
    INCIDENTS,
    INCIDENT,
    JUDGE,
    MARK_CONCLUSION,
    CONCLUSIONS,
    ACKNOWLEDGE,
    NOTE,
    ASK_AGAIN,
    MUTES,
    MUTE,
    UNMUTE,
    PAGE_SETTINGS,
    PAGE_TUNING,
    JUDGE_PAGE,
    END_PAGE_SETTING,
    SERVICE_CONTROLS,
    REQUEST_ACTION,
    REVIEW_ACTION,
    QUERY_ACTION,
    PLAYBOOKS,
    APPROVE_PLAYBOOK,
    REVOKE_PLAYBOOK,
    RESUME_PLAYBOOK,
    REQUEST_SWITCH,
    ALLOW_REQUESTS,
    SUGGESTERS,
    ALLOW_SUGGESTIONS,
    RESUME_SUGGESTER,
    POST_MORTEM,
    CONFIRM_POST_MORTEM,
    TOOLS,
    CALL_TOOL,
    ASK,
    ENTRIES,
    ENTRY,
    APPROVE,
    DENY,
    UNDO,
    RESOLVE,
    STOP,
    RESUME,
    RESTORE_AUTONOMY,
    APPROVALS,
    APPROVE_REQUEST,
    DENY_REQUEST,
    FINDINGS,
    FINDING,
    ACCEPT,
    ACCEPT_MANY,
    CLUSTERS,
    SERVICES,
    ALL_SERVICES,
    SEARCH,
    GRANT_ASSIST,
    REVOKE_ASSIST,
    RESET_BREAKER,
    AGENT,
    PHASE,
    SHADOW,
    SHADOW_CSV,
    SAVINGS,
    SECURITY,
    POLICY,
    VALIDATE_POLICY,
    PREVIEW_POLICY,
    SAVE_POLICY,
    POLICY_VERSIONS,
    COMPARE_POLICY,
    SERVICE_POLICY,
    RESTRICTIONS,
    RESTRICT,
    CHECK_RESTRICTION,
    END_RESTRICTION,
    AUDIT,
    VERIFY_AUDIT,
    AUDIT_CSV,
    AUDIT_JSONL,
    ACCESS,
    BIND,
    UNBIND,
    SECOND_ADMIN,
];

/// Percent-encodes a segment of a path, or a value in a query string.
#[must_use]
pub fn encode(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}
