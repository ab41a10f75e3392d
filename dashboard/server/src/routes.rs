//! Connects the table of routes with the functions that serve them.

use crate::guard::{self, AllowedHosts};
use crate::pages::{
    access, agents, ask, audit, clusters, conclusions, entries, findings, incidents, mutes,
    overview, page_settings, playbooks, policy, post_mortem, report, request_options, requests,
    restrictions, savings, search, security, service_policy, steering, suggesters,
};
use crate::{ServerState, assets, caller, commands, compression, streams};
use axum::Router;
use axum::extract::{DefaultBodyLimit, Request};
use axum::handler::Handler;
use axum::http::Uri;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::response::Response;
use axum::routing::{any, get, post};
use futures::future::BoxFuture;
use picket_dashboard_api::routes::{self as api, Route};
use picket_sign_in::api::{CALLBACK, CONFIRM};
use std::sync::Arc;

/// Maximum size of the body of a command.
const BODY_BYTES_MAX: usize = 16 * 1024;
/// Maximum size of a post-mortem, and of a policy's form, which includes its rules.
const DOCUMENT_BYTES_MAX: usize = 128 * 1024;

type Responding = BoxFuture<'static, Response>;

struct Api(Router);

impl Api {
    /// Hides the handler's type, so that axum's routing is compiled once and not for each route.
    fn serve<H: Handler<T, (), Future = Responding>, T: 'static>(
        self,
        route: Route,
        handler: H,
    ) -> Self {
        self.add(
            route,
            Arc::new(move |request| handler.clone().call(request, ())),
        )
    }

    fn add(self, route: Route, respond: Arc<dyn Fn(Request) -> Responding + Send + Sync>) -> Self {
        let handler = move |request: Request| respond(request);
        let documents = [
            api::VALIDATE_POLICY,
            api::PREVIEW_POLICY,
            api::SAVE_POLICY,
            api::CONFIRM_POST_MORTEM,
        ];
        let limit = if documents.contains(&route) {
            DOCUMENT_BYTES_MAX
        } else {
            BODY_BYTES_MAX
        };
        let method = if route.is_post {
            post(handler)
        } else {
            get(handler)
        };
        let one = Router::new().route(route.path, method);
        Self(self.0.merge(one.layer(DefaultBodyLimit::max(limit))))
    }
}

fn api_routes() -> Router {
    Api(Router::new())
        .serve(api::SNAPSHOT, streams::snapshot)
        .serve(api::EVENTS, streams::events)
        .serve(api::LIVE, streams::live)
        .serve(api::ME, overview::me)
        .serve(api::OVERVIEW, overview::show)
        .serve(api::RESULTS, overview::results)
        .serve(api::REPORT, report::show)
        .serve(api::REPORT_MARKDOWN, report::markdown)
        .serve(api::REPORT_CSV, report::csv)
        .serve(api::REPORT_JSON, report::json)
        .serve(api::RESTORE_AUTONOMY, commands::restore_autonomy)
        .serve(api::STOP, commands::stop)
        .serve(api::RESUME, commands::resume)
        .serve(api::INCIDENTS, incidents::list)
        .serve(api::INCIDENT, incidents::show)
        .serve(api::JUDGE, incidents::judge)
        .serve(api::MARK_CONCLUSION, conclusions::mark)
        .serve(api::CONCLUSIONS, conclusions::records)
        .serve(api::ACKNOWLEDGE, steering::acknowledge)
        .serve(api::NOTE, steering::note)
        .serve(api::ASK_AGAIN, steering::ask_again)
        .serve(api::MUTES, mutes::list)
        .serve(api::MUTE, mutes::add)
        .serve(api::UNMUTE, mutes::end)
        .serve(api::PAGE_SETTINGS, page_settings::list)
        .serve(api::PAGE_TUNING, page_settings::propose)
        .serve(api::JUDGE_PAGE, page_settings::judge)
        .serve(api::END_PAGE_SETTING, page_settings::end)
        .serve(api::SERVICE_CONTROLS, steering::of_service)
        .serve(api::REQUEST_ACTION, requests::send)
        .serve(api::REVIEW_ACTION, requests::review)
        .serve(api::QUERY_ACTION, requests::relay_query)
        .serve(api::PLAYBOOKS, playbooks::list)
        .serve(api::APPROVE_PLAYBOOK, playbooks::approve)
        .serve(api::REVOKE_PLAYBOOK, playbooks::revoke)
        .serve(api::RESUME_PLAYBOOK, playbooks::resume)
        .serve(api::REQUEST_SWITCH, request_options::show_switch)
        .serve(api::ALLOW_REQUESTS, request_options::set_switch)
        .serve(api::SUGGESTERS, suggesters::show)
        .serve(api::ALLOW_SUGGESTIONS, suggesters::set_switch)
        .serve(api::RESUME_SUGGESTER, suggesters::resume)
        .serve(api::POST_MORTEM, post_mortem::export)
        .serve(api::CONFIRM_POST_MORTEM, post_mortem::confirm)
        .serve(api::TOOLS, ask::list_tools)
        .serve(api::CALL_TOOL, ask::call_tool)
        .serve(api::ASK, ask::ask)
        .serve(api::ENTRIES, entries::list)
        .serve(api::ENTRY, entries::show)
        .serve(api::APPROVE, entries::approve)
        .serve(api::DENY, entries::deny)
        .serve(api::UNDO, entries::undo)
        .serve(api::RESOLVE, entries::resolve)
        .serve(api::APPROVALS, overview::approvals)
        .serve(api::APPROVE_REQUEST, access::approve_request)
        .serve(api::DENY_REQUEST, access::deny_request)
        .serve(api::FINDINGS, findings::list)
        .serve(api::FINDING, findings::show)
        .serve(api::ACCEPT, findings::accept)
        .serve(api::ACCEPT_MANY, findings::accept_many)
        .serve(api::CLUSTERS, clusters::list)
        .serve(api::SERVICES, clusters::services)
        .serve(api::ALL_SERVICES, search::services)
        .serve(api::SEARCH, search::everything)
        .serve(api::GRANT_ASSIST, clusters::grant_assist)
        .serve(api::REVOKE_ASSIST, clusters::revoke_assist)
        .serve(api::RESET_BREAKER, clusters::reset_breaker)
        .serve(api::AGENT, agents::show)
        .serve(api::PHASE, agents::set_phase)
        .serve(api::SHADOW, agents::shadow_report)
        .serve(api::SHADOW_CSV, agents::shadow_csv)
        .serve(api::SAVINGS, savings::show)
        .serve(api::SECURITY, security::show)
        .serve(api::POLICY, policy::show)
        .serve(api::VALIDATE_POLICY, policy::validate)
        .serve(api::PREVIEW_POLICY, policy::preview)
        .serve(api::SAVE_POLICY, policy::save)
        .serve(api::POLICY_VERSIONS, policy::versions)
        .serve(api::COMPARE_POLICY, policy::compare)
        .serve(api::SERVICE_POLICY, service_policy::show)
        .serve(api::RESTRICTIONS, restrictions::list)
        .serve(api::RESTRICT, restrictions::add)
        .serve(api::CHECK_RESTRICTION, restrictions::check)
        .serve(api::END_RESTRICTION, restrictions::end)
        .serve(api::AUDIT, audit::list)
        .serve(api::VERIFY_AUDIT, audit::verify)
        .serve(api::AUDIT_CSV, audit::export_csv)
        .serve(api::AUDIT_JSONL, audit::export_lines)
        .serve(api::ACCESS, access::show)
        .serve(api::BIND, access::bind)
        .serve(api::UNBIND, access::unbind)
        .serve(api::SECOND_ADMIN, access::set_second_admin)
        .0
}

/// Builds the router. The routes in `more` must check their callers themselves.
pub fn router(server: &Arc<ServerState>, more: Router, hosts: AllowedHosts) -> Router {
    let sandbox = server.sandbox;
    let mut router = api_routes()
        .route_layer(from_fn_with_state(server.clone(), caller::authorize))
        .route_layer(from_fn(compression::compress))
        .merge(more);
    if let Some(sign_in) = server.sign_in.clone() {
        let server = server.clone();
        let forward = move |mut request: Request| {
            let (server, sign_in) = (server.clone(), sign_in.clone());
            async move {
                // The sign-in process submits confirmed approvals itself, and does not read the bus.
                if [CONFIRM, CALLBACK].contains(&request.uri().path()) {
                    server.audience.arrive(&server.refresh).await;
                    let warnings = conclusions::all_warnings(&server.polled.borrow());
                    request.extensions_mut().insert(warnings);
                }
                sign_in.forward(request).await
            }
        };
        router = router.route("/auth/{*path}", any(forward));
    } else if let Some(link) = server.link.clone() {
        let open = move |uri: Uri| std::future::ready(link.open(&uri));
        router = router.route(picket_sign_in::api::SIGN_IN, get(open));
    }
    router
        .route("/manual/{name}", get(assets::serve_guide))
        .fallback(get(move |uri, headers| {
            assets::serve_file(uri, headers, sandbox)
        }))
        .layer(from_fn_with_state(hosts, guard::enforce_same_origin))
}
