//! Links to the dashboard.

use crate::bridge::decide::MessageKind;
use crate::bridge::notice::NoticeKind;
use crate::bridge::pending::MessageSubject;
use picket_core::ids::{EntryId, IncidentId};
use reqwest::Url;

/// The dashboard's address. If it is empty, messages contain no links.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DashboardLinks(Option<Url>);

impl DashboardLinks {
    /// Parses an `http` or `https` address without user, password, query or fragment. An empty text
    /// means that there is no dashboard.
    ///
    /// # Errors
    /// Returns why the address is invalid.
    pub fn new(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Ok(Self(None));
        }
        let url = Url::parse(text).map_err(|e| format!("is not a valid URL: {e}"))?;
        let plain = url.username().is_empty()
            && url.password().is_none()
            && url.query().is_none()
            && url.fragment().is_none();
        if text.len() > 1024
            || !matches!(url.scheme(), "http" | "https")
            || url.host_str().is_none()
            || !plain
        {
            return Err(
                "must be an http or https URL of at most 1024 characters, without credentials, \
                 query or fragment"
                    .to_owned(),
            );
        }
        Ok(Self(Some(url)))
    }

    /// Returns the address of the page with the components (`…/#/parts`).
    #[must_use]
    pub fn components_url(&self) -> Option<String> {
        let mut url = self.0.clone()?;
        url.set_fragment(Some("/parts"));
        Some(url.into())
    }

    /// Returns the address of an entry (`…/#/entry/ID`).
    #[must_use]
    pub fn entry_url(&self, id: &EntryId) -> Option<String> {
        self.link_to("entry", id.as_str())
    }

    /// Returns the address of an incident (`…/#/incident/ID`); `None` for an empty id.
    #[must_use]
    pub fn incident_url(&self, id: &IncidentId) -> Option<String> {
        let link = self.link_to("incident", id.as_str());
        link.filter(|_| !id.as_str().is_empty())
    }

    /// Returns the address of the page that shows the subject of a message.
    #[must_use]
    pub fn subject_url(&self, subject: &MessageSubject) -> Option<String> {
        match subject {
            MessageSubject::Entry(_) | MessageSubject::Gone(_) => self.entry_url(subject.id()),
            MessageSubject::Part(_) => self.components_url(),
            MessageSubject::Problem(update) => self.incident_url(&update.step.page.incident),
            MessageSubject::Notice(notice) if notice.kind == NoticeKind::Playbook => {
                self.link_to("agents/sre", "playbooks")
            }
            MessageSubject::Conclusion(update) if update.kind == MessageKind::Conclusion => {
                self.incident_url(&update.advice.incident)
            }
            MessageSubject::Conclusion(update) => self.subject_url(&update.page),
            MessageSubject::Notice(_) => self.0.clone().map(String::from),
        }
    }

    fn link_to(&self, section: &str, id: &str) -> Option<String> {
        let mut url = self.0.clone()?;
        let id: String = form_urlencoded::byte_serialize(id.as_bytes()).collect();
        url.set_fragment(Some(&format!("/{section}/{id}")));
        Some(url.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn builds_links() {
        let dashboard = DashboardLinks::new("https://picket.example/ops").unwrap();
        assert_eq!(
            dashboard.entry_url(&"act-7".into()).unwrap(),
            "https://picket.example/ops#/entry/act-7"
        );
        assert_eq!(
            dashboard.incident_url(&"api-7".into()).unwrap(),
            "https://picket.example/ops#/incident/api-7"
        );
        assert_eq!(
            dashboard.components_url().unwrap(),
            "https://picket.example/ops#/parts"
        );
        let odd = dashboard.entry_url(&"a|b>c\n".into()).unwrap();
        assert!(!odd.contains(['|', '>', '\n']), "{odd}");
        assert_eq!(
            DashboardLinks::new("").unwrap().entry_url(&"act-7".into()),
            None
        );
        for bad in [
            "picket",
            "ftp://a",
            "https://a:b@c",
            "https://a/?q",
            "javascript:alert(1)",
        ] {
            assert!(DashboardLinks::new(bad).is_err(), "{bad}");
        }
    }
}
