//! A verdict as the bus and the store hold it. An offer is written as a cause with
//! `approval_reasons`, which every release can read.

use super::{Abstention, Verdict};
use crate::action::Action;
use crate::approval::{ApprovalReason, NOT_CERTAIN};
use crate::cause::Cause;
use crate::ids::ServiceId;
use crate::mitigation::MITIGATION;
use crate::playbook::PLAYBOOK;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[serde(tag = "verdict", rename_all = "snake_case")]
pub(super) enum StoredVerdict {
    Cause {
        cause: Cause,
        service: ServiceId,
        action: Option<Action>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        approval_reasons: Option<Vec<ApprovalReason>>,
    },
    Abstained {
        why: StoredAbstention,
    },
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum StoredAbstention {
    Abstention(Abstention),
    /// Earlier releases stored an offer so.
    Offered {
        cause: Cause,
        action: Action,
        #[serde(default)]
        by_model: bool,
    },
}

impl From<Verdict> for StoredVerdict {
    fn from(verdict: Verdict) -> Self {
        match verdict {
            Verdict::Cause {
                cause,
                service,
                action,
            } => Self::Cause {
                cause,
                service,
                action,
                approval_reasons: None,
            },
            Verdict::Offer {
                cause,
                action,
                reasons,
            } => Self::Cause {
                cause,
                service: action.service.clone(),
                action: Some(action),
                approval_reasons: Some(reasons),
            },
            Verdict::Abstained { why } => Self::Abstained {
                why: StoredAbstention::Abstention(why),
            },
        }
    }
}

impl From<StoredVerdict> for Verdict {
    fn from(stored: StoredVerdict) -> Self {
        match stored {
            StoredVerdict::Cause {
                cause,
                action: Some(action),
                approval_reasons: Some(reasons),
                ..
            } => Self::Offer {
                cause,
                action,
                reasons,
            },
            StoredVerdict::Cause {
                cause,
                service,
                action,
                ..
            } => Self::Cause {
                cause,
                service,
                action,
            },
            StoredVerdict::Abstained { why } => why.into(),
        }
    }
}

impl From<StoredAbstention> for Verdict {
    fn from(stored: StoredAbstention) -> Self {
        match stored {
            StoredAbstention::Abstention(why) => Self::Abstained { why },
            StoredAbstention::Offered {
                cause,
                action,
                by_model,
            } => {
                let reasons = if by_model {
                    vec![ApprovalReason::NamedByModels]
                } else if cause == MITIGATION || cause == PLAYBOOK {
                    Vec::new()
                } else {
                    let why = NOT_CERTAIN.to_owned();
                    vec![ApprovalReason::Doubt { why }]
                };
                Self::Offer {
                    cause,
                    action,
                    reasons,
                }
            }
        }
    }
}
