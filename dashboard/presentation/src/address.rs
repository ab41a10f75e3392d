//! The address of every state of the dashboard: a page and its query.

use percent_encoding::percent_decode_str;
use picket_dashboard_api::routes::encode;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Page {
    Overview,
    Incidents,
    Incident(String),
    Approvals,
    /// The ledger and the leases.
    Actions,
    Action(String),
    Savings,
    /// The risks, and any finding that a search names.
    Findings,
    Report,
    Services,
    Ask,
    Agents,
    Agent(String, AgentTab),
    /// Freezes and caps.
    Freezes,
    Mutes,
    Clusters,
    Audit,
    Access,
    NotFound,
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum AgentTab {
    Record,
    Savings,
    Security,
    Judge,
    Playbooks,
    Policy,
    Versions,
    Report,
}

impl AgentTab {
    pub const ALL: [Self; 8] = [
        Self::Record,
        Self::Savings,
        Self::Security,
        Self::Judge,
        Self::Playbooks,
        Self::Policy,
        Self::Versions,
        Self::Report,
    ];

    const fn segment(self) -> &'static str {
        match self {
            Self::Record => "",
            Self::Savings => "savings",
            Self::Security => "security",
            Self::Judge => "judge",
            Self::Playbooks => "playbooks",
            Self::Policy => "policy",
            Self::Versions => "versions",
            Self::Report => "report",
        }
    }
}

impl Page {
    fn from_path(path: &str) -> Self {
        let decoded: Vec<String> = path
            .split('/')
            .filter(|segment| !segment.is_empty())
            .map(|segment| percent_decode_str(segment).decode_utf8_lossy().into_owned())
            .collect();
        let segments: Vec<&str> = decoded.iter().map(String::as_str).collect();
        match segments[..] {
            [] | ["index.html"] => Self::Overview,
            ["incidents"] => Self::Incidents,
            ["incidents", id] => Self::Incident(id.to_owned()),
            ["approvals"] => Self::Approvals,
            ["actions"] => Self::Actions,
            ["actions", id] => Self::Action(id.to_owned()),
            ["savings"] => Self::Savings,
            ["findings" | "risks"] => Self::Findings,
            ["report"] => Self::Report,
            ["services"] => Self::Services,
            ["ask"] => Self::Ask,
            ["agents"] => Self::Agents,
            ["agents", name] => Self::Agent(name.to_owned(), AgentTab::Record),
            ["agents", name, tab] => AgentTab::ALL
                .into_iter()
                .find(|known| known.segment() == tab)
                .map_or(Self::NotFound, |tab| Self::Agent(name.to_owned(), tab)),
            ["freezes"] => Self::Freezes,
            ["mutes"] => Self::Mutes,
            ["clusters"] => Self::Clusters,
            ["audit"] => Self::Audit,
            ["access"] => Self::Access,
            _ => Self::NotFound,
        }
    }

    /// Understands the links of the form `#/…`, which chat messages and bookmarks contain.
    fn from_fragment(fragment: &str) -> Option<Self> {
        let link = fragment.strip_prefix("#/")?;
        let path = match link.split_once('/') {
            Some(("incident", id)) => format!("incidents/{id}"),
            Some(("entry", id)) => format!("actions/{id}"),
            _ => match link {
                "ledger" | "leases" => "actions".to_owned(),
                "parts" | "unattributed" => "clusters".to_owned(),
                "invariants" => "agents".to_owned(),
                _ => link
                    .strip_prefix("gate-")
                    .map_or_else(|| link.to_owned(), |agent| format!("agents/{agent}")),
            },
        };
        Some(Self::from_path(&path))
    }

    /// Returns true if this page shows stored records, which outlast their cluster.
    #[must_use]
    pub const fn is_history(&self) -> bool {
        matches!(
            self,
            Self::Incidents
                | Self::Incident(_)
                | Self::Actions
                | Self::Action(_)
                | Self::Audit
                | Self::Report
        )
    }

    /// Returns the page of the navigation that this page belongs to.
    #[must_use]
    pub fn section(&self) -> Self {
        match self {
            Self::Incident(_) => Self::Incidents,
            Self::Action(_) => Self::Actions,
            Self::Agent(..) => Self::Agents,
            other => other.clone(),
        }
    }

    #[must_use]
    pub fn href(&self) -> String {
        match self {
            Self::Overview | Self::NotFound => "/".to_owned(),
            Self::Incidents => "/incidents".to_owned(),
            Self::Incident(id) => format!("/incidents/{}", encode(id)),
            Self::Approvals => "/approvals".to_owned(),
            Self::Actions => "/actions".to_owned(),
            Self::Action(id) => format!("/actions/{}", encode(id)),
            Self::Savings => "/savings".to_owned(),
            Self::Findings => "/findings".to_owned(),
            Self::Report => "/report".to_owned(),
            Self::Services => "/services".to_owned(),
            Self::Ask => "/ask".to_owned(),
            Self::Agents => "/agents".to_owned(),
            Self::Agent(name, AgentTab::Record) => format!("/agents/{}", encode(name)),
            Self::Agent(name, tab) => format!("/agents/{}/{}", encode(name), tab.segment()),
            Self::Freezes => "/freezes".to_owned(),
            Self::Mutes => "/mutes".to_owned(),
            Self::Clusters => "/clusters".to_owned(),
            Self::Audit => "/audit".to_owned(),
            Self::Access => "/access".to_owned(),
        }
    }

    /// Returns the address of this page with one parameter.
    #[must_use]
    pub fn with(self, key: &str, value: &str) -> Address {
        Address::from(self).with(key, value)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    pub page: Page,
    /// Filters, selections and the position in a list. No value is empty.
    query: Vec<(String, String)>,
}

impl From<Page> for Address {
    fn from(page: Page) -> Self {
        Self {
            page,
            query: Vec::new(),
        }
    }
}

impl Address {
    /// Parses a path with its query and fragment, such as `/incidents?agent=sre`.
    #[must_use]
    pub fn parse(href: &str) -> Self {
        let (rest, fragment) = href.split_at(href.find('#').unwrap_or(href.len()));
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        Self {
            page: Page::from_fragment(fragment).unwrap_or_else(|| Page::from_path(path)),
            query: form_urlencoded::parse(query.as_bytes())
                .into_owned()
                .filter(|(_, value)| !value.is_empty())
                .collect(),
        }
    }

    /// Returns the value of a parameter; a missing one is empty.
    #[must_use]
    pub fn get(&self, key: &str) -> &str {
        self.query
            .iter()
            .find(|(name, _)| name == key)
            .map_or("", |(_, value)| value.as_str())
    }

    /// Sets a parameter. An empty value removes it.
    #[must_use]
    pub fn with(mut self, key: &str, value: &str) -> Self {
        self.query.retain(|(name, _)| name != key);
        if !value.is_empty() {
            self.query.push((key.to_owned(), value.to_owned()));
        }
        self
    }

    /// Adds the selected cluster, unless the address names one itself.
    #[must_use]
    pub fn within(self, cluster: &str) -> Self {
        if self.get("cluster").is_empty() {
            self.with("cluster", cluster)
        } else {
            self
        }
    }

    /// Returns `?key=value&…`, or nothing if there is no parameter.
    fn query(&self) -> String {
        let mut text = String::new();
        for (key, value) in &self.query {
            text.push(if text.is_empty() { '?' } else { '&' });
            text.extend([encode(key).as_str(), "=", encode(value).as_str()]);
        }
        text
    }

    /// Returns a path on the dashboard's own host, whatever text the address was parsed from.
    #[must_use]
    pub fn href(&self) -> String {
        self.page.href() + &self.query()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_page_is_found_at_its_own_address() {
        let odd = || "a/b c?d#é%".to_owned();
        let pages = [
            Page::Overview,
            Page::Incidents,
            Page::Incident(odd()),
            Page::Approvals,
            Page::Actions,
            Page::Action(odd()),
            Page::Savings,
            Page::Findings,
            Page::Report,
            Page::Services,
            Page::Agents,
            Page::Freezes,
            Page::Mutes,
            Page::Clusters,
            Page::Ask,
            Page::Audit,
            Page::Access,
        ];
        let tabs = AgentTab::ALL.map(|tab| Page::Agent(odd(), tab));
        for page in pages.into_iter().chain(tabs) {
            let address = page.with("q", "a&b=#/ c").with("agent", "sre");
            assert_eq!(Address::parse(&address.href()), address);
        }
    }

    #[test]
    fn links_with_a_fragment_lead_to_their_page() {
        for (link, path) in [
            ("/#/", "/"),
            ("/#/incident/api-7", "/incidents/api-7"),
            ("/ops#/entry/act-7", "/actions/act-7"),
            ("/#/incidents", "/incidents"),
            ("/#/approvals", "/approvals"),
            ("/#/ledger", "/actions"),
            ("/#/leases", "/actions"),
            ("/#/parts", "/clusters"),
            ("/#/unattributed", "/clusters"),
            ("/#/invariants", "/agents"),
            ("/#/gate-finops", "/agents/finops"),
            ("/audit#content", "/audit"),
        ] {
            assert_eq!(Address::parse(link).href(), path, "{link}");
        }
    }

    #[test]
    fn an_unknown_address_never_leads_to_another_host() {
        for text in ["//example.org/x", "https://example.org", "/agents/sre/x"] {
            let address = Address::parse(text);
            assert_eq!(address.page, Page::NotFound);
            assert_eq!(address.href(), "/");
        }
    }

    #[test]
    fn an_empty_value_removes_the_parameter() {
        let address = Address::parse("/findings?agent=sre&q=&cluster=east");
        assert_eq!(address.get("agent"), "sre");
        assert_eq!(address.with("agent", "").href(), "/findings?cluster=east");
    }
}
