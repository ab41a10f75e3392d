//! The report's page and downloads. The store's tests check the figures.

use crate::client::Reply;
use crate::fake::teams::start_with_teams;
use picket_dashboard_api::report::ReportPage;

#[tokio::test]
async fn a_figure_leads_to_the_teams_records_and_downloads_link_only_to_this_dashboard() {
    let running = start_with_teams().await;
    let shopper = running.user("shopper");
    let page: ReportPage = shopper.read("/api/report").await;
    let incidents = page.tables.iter().find(|table| table.title == "Incidents");
    let figure = &incidents.unwrap().rows[0][1];
    assert_eq!(figure.text, "1");
    let list: ReportPage = shopper.read(&format!("/api{}", figure.link)).await;
    let links = list.tables[0].rows.iter().map(|row| row[2].link.as_str());
    assert_eq!(Vec::from_iter(links), ["/incidents/inc-1"]);

    let own = format!("http://{}", running.address);
    for format in ["md", "csv", "json"] {
        for (base, is_used) in [(own.as_str(), true), ("http://elsewhere.invalid", false)] {
            let path = format!("/api/report.{format}?base={base}/");
            let Reply { status, text, .. } = shopper.get(&path).await;
            assert!(status == 200 && text.contains("east/shop/"), "{text}");
            assert_eq!(text.contains(&format!("{base}/report?")), is_used, "{text}");
        }
    }
    for (query, status) in [("since=week", 400), ("zone=Moon", 400), ("figure=x", 404)] {
        let answer = shopper.get(&format!("/api/report?{query}")).await;
        assert_eq!(answer.status, status, "{answer:?}");
    }
    running.shut_down().await;
}
