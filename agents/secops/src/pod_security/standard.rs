//! Names one Pod Security Standard.

use picket_agent_runtime::Check;

/// A level and a version of the standards. The checks find it among the supplied values.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Standard {
    pub(super) is_restricted: bool,
    /// The `N` of `v1.N`.
    pub(super) minor: u32,
}

impl Standard {
    /// What the checks test unless another standard is supplied.
    pub(super) const RESTRICTED_LATEST: Self = Self {
        is_restricted: true,
        minor: u32::MAX,
    };

    /// Returns the checks of this level.
    #[must_use]
    pub fn checks(self) -> &'static [Check] {
        if self.is_restricted {
            super::CHECKS
        } else {
            &super::CHECKS[..super::BASELINE_COUNT]
        }
    }
}

impl std::str::FromStr for Standard {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (level, version) = text.split_once('@').unwrap_or((text, "latest"));
        let is_restricted = match level {
            "baseline" => false,
            "restricted" => true,
            _ => return Err("the standards are baseline and restricted"),
        };
        let minor = match version {
            "latest" => Some(u32::MAX),
            _ => version.strip_prefix("v1.").and_then(|n| n.parse().ok()),
        };
        let minor = minor.ok_or("the version must be `latest` or have the form `v1.34`")?;
        Ok(Self {
            is_restricted,
            minor,
        })
    }
}
