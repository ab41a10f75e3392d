//! Tests who gets the page of a security event, and under which key.

use super::receivers::problem;
use picket_chatops::bridge::decide::NotificationChannel;
use picket_chatops::bridge::problems::enqueue;
use picket_chatops::bridge::queue::{ChannelQueue, QUEUED_ENTRIES_MAX};
use picket_chatops::bridge::sent_log::SentMessageLogFile;
use picket_chatops::routing::routes::Routes;
use picket_chatops::routing::surroundings::Surroundings;
use picket_core::ids::AgentKind;
use picket_core::pages::Need;
use std::sync::Arc;

#[test]
fn security_page_has_its_own_key_and_no_setting_keeps_it_from_the_security_team() {
    const OUTAGE: &str = "problem-east/shop/cart";
    const INTRUSION: &str = "problem-east/shop/cart|security";
    let routes = "[{receiver: security, agents: [secops], continue: true}, {receiver: shop}]";
    let routes = Routes::new(&serde_saphyr::from_str::<Vec<_>>(routes).unwrap());
    let folder = tempfile::tempdir().unwrap();
    let sent = SentMessageLogFile::open(folder.path().join("pages")).unwrap();
    for (receiver, is_tuned, expected) in [
        ("shop", false, &[OUTAGE, INTRUSION][..]),
        ("shop", true, &[OUTAGE]),
        ("security", true, &[INTRUSION]),
    ] {
        let (outage, mut intrusion) = (problem("east/shop/cart"), problem("east/shop/cart"));
        intrusion.incident = "inc-4".into();
        intrusion.context.agent = Some(AgentKind::SecOps);
        intrusion.context.is_security = true;
        intrusion.context.is_only_for_security = is_tuned;
        let needs = vec![Need::new(outage, false), Need::new(intrusion, false)];
        let queue = ChannelQueue::new(NotificationChannel::PagerDuty, QUEUED_ENTRIES_MAX);
        let queues = [Arc::new(queue.of_receiver(receiver))];
        enqueue(needs, &Surroundings::default(), &routes, &sent, &queues);
        let mut keys = vec![OUTAGE, INTRUSION];
        keys.retain(|key| queues[0].contains(&(*key).into()));
        assert_eq!(keys, expected, "{receiver} {is_tuned}");
    }
}
