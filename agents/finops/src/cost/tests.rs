use super::*;
use crate::price::PriceBasis;
use picket_agent_runtime::{CheckInputs, Supplied};
use picket_core::time::Timestamp;
use picket_inventory::ClusterObjects;
use proptest::prelude::*;
use serde_json::{Value, json};
use std::io::Write as _;

const HEADER: &str =
    "EffectiveCost,BillingCurrency,ChargePeriodStart,ChargePeriodEnd,ServiceName,ResourceId\n";

fn amount(text: &str) -> Decimal {
    text.parse().unwrap()
}

fn read_bill(bytes: &[u8], objects: &ClusterObjects) -> Result<Bill, String> {
    let mut bill = Bill::for_nodes_of([objects]);
    let read = bill.add_file(&mut std::io::Cursor::new(bytes), &[].into());
    read.map(|_| bill).map_err(|error| error.to_string())
}

fn read_sheet(text: &str) -> Result<PriceSheet, String> {
    PriceSheet::read(&mut text.as_bytes()).map_err(|error| error.to_string())
}

/// Returns the row of a charge for one day in September.
fn charge(day: u32, cost: impl std::fmt::Display, service: &str, id: &str) -> String {
    let end = day + 1;
    format!("{cost},USD,2024-09-{day:02},2024-09-{end:02},{service},{id}\n")
}

/// At default prices, its CPU costs 64.00 a month and its memory 33.60.
fn node(name: &str, provider_id: &str) -> Value {
    json!({"kind": "Node", "spec": {"providerID": provider_id},
        "metadata": {"name": name, "labels": {"node.kubernetes.io/instance-type": "m5.xlarge"}},
        "status": {"capacity": {"cpu": "4", "memory": "16Gi"}}})
}

fn pod(namespace: &str, name: &str, node: &str, cpu: &str, memory: &str) -> Value {
    let container =
        json!({"name": "app", "resources": {"requests": {"cpu": cpu, "memory": memory}}});
    json!({"kind": "Pod", "metadata": {"namespace": namespace, "name": name},
        "spec": {"nodeName": node, "containers": [container]}})
}

fn cluster(manifests: &[Value]) -> ClusterState {
    ClusterState {
        name: "east".to_owned(),
        objects: ClusterObjects::of_manifests(manifests),
        ..ClusterState::default()
    }
}

fn with_bill(rows: &str, cluster: &ClusterState) -> PriceSources {
    let bill = read_bill(format!("{HEADER}{rows}").as_bytes(), &cluster.objects);
    PriceSources {
        bill: Some(bill.unwrap()),
        ..PriceSources::default()
    }
}

fn groups(cluster: &ClusterState, sources: &PriceSources, by: &Grouping) -> Vec<String> {
    let report = allocate(std::slice::from_ref(cluster), sources, by).unwrap();
    let line = |(name, cost): &(String, Decimal)| format!("{name} {}", cost.normalize());
    report.groups.iter().map(line).collect()
}

#[test]
fn every_way_to_save_a_bill_gives_the_same_sums() {
    let none = ClusterObjects::default();
    let header = "EffectiveCost,BillingCurrency,ChargePeriodStart,ServiceName";
    let plain = format!(
        "{header}\n1234.5,USD,2024-09-08T02:00:00Z,\"a, b\"\n-0.0000008,USD,2024-09-18T00:00:00Z,NULL\n"
    );
    let expected = read_bill(plain.as_bytes(), &none).unwrap();
    assert_eq!((expected.total, expected.rows), (amount("1234.4999992"), 2));
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packed.write_all(plain.as_bytes()).unwrap();
    let packed = packed.finish().unwrap();
    assert_eq!(read_bill(&packed, &none).as_ref(), Ok(&expected));
    let cut_off = read_bill(&packed[..packed.len() - 9], &none).unwrap_err();
    assert!(cut_off.starts_with("cannot be read"), "{cut_off}");
    for text in [
        format!(
            "\u{feff}Costs, September\r\n\r\n{}",
            plain.replace('\n', "\r\n")
        ),
        plain
            .replace("2024-09-08T02:00:00Z", "08/09/2024 02:00")
            .replace("2024-09-18T00:00:00Z", "18/09/2024"),
        plain
            .replace("2024-09-08T02:00:00Z", "9/8/24 2:00 AM")
            .replace("2024-09-18T00:00:00Z", "9/18/24 12:00:00 AM"),
        plain
            .replace("2024-09-08T02:00:00Z", "8-Sep-2024 2:00")
            .replace("2024-09-18T00:00:00Z", "2024-09-18")
            .replace("a, b", "a,\u{a0}b"),
        "sep=;\nEFFECTIVECOST;billing_currency;Charge Period Start;servicename\n\
         1.234,50;usd;08.09.2024 2:00;a, b\n;;;\n-8,0E-07;Usd;18.9.2024;\n"
            .to_owned(),
        format!(
            "{}\n1,234.5\tUSD\t2024/9/8 02:00:00 UTC\ta, b\n-8e-7\tUSD\t2024-09-18 02:00+02:00\tnull",
            header.replace(',', "\t")
        ),
    ] {
        let bill = read_bill(text.as_bytes(), &none);
        assert_eq!(bill.as_ref(), Ok(&expected), "{text}");
    }
}

#[test]
fn amounts_with_one_meaning_load() {
    for (cells, total) in [
        (&["1,234", "1,234,567", "1.0E-30"][..], "1235801"),
        (&["1 234,56", "1\u{a0}000", "1,5E-1"], "2234.71"),
        (&["1.000", "1.234.567"], "1235567"),
        (&["1.2345678901234567E-13", "2.5e3"], "2500"),
    ] {
        let rows: Vec<_> = cells
            .iter()
            .map(|cell| format!("{cell};USD;3 Nov 2026"))
            .collect();
        let text = format!(
            "EffectiveCost;BillingCurrency;ChargePeriodStart\n{}",
            rows.join("\n")
        );
        let bill = read_bill(text.as_bytes(), &ClusterObjects::default()).unwrap();
        assert_eq!(bill.total.round_dp(9), amount(total), "{cells:?}");
    }
}

#[test]
fn a_bad_bill_names_the_cause() {
    let cut_off =
        include_str!("../../../../tests/fixtures/cases/61-bill-cut-off-in-its-last-cell/bill.csv");
    let rows = |rows: &str| format!("EffectiveCost;BillingCurrency;ChargePeriodStart\n{rows}");
    for (text, cause) in [
        (String::new(), "is empty"),
        ("PAR1".to_owned(), "Parquet"),
        ("lineItem/UnblendedCost".to_owned(), "in Data Exports"),
        ("E\0f\0".to_owned(), "UTF-16"),
        (HEADER.replace("Effective", "Billed"), "with EffectiveCost;"),
        (
            rows("1;USD;2024-09-01\n1;EUR;2024-09-01"),
            "row 3: BillingC",
        ),
        (rows("1,234;USD;2024-09-01"), "separate thousands"),
        (rows("1.234;USD;2024-09-01\n0,5;USD;2024-09-01"), "marks"),
        (rows("1.2.3;USD;2024-09-01"), "`1.2.3` is not an amount"),
        (rows("1.2,5;USD;2024-09-01"), "`1.2,5` is not an amount"),
        (rows("$5;USD;2024-09-01"), "`$5` is not an amount"),
        (rows("1e20;USD;2024-09-01"), "above the limit"),
        (rows("1;USD;9/8/2024 10:00"), "order of day, month"),
        (rows("1;USD;24/09/25"), "order of day, month"),
        (rows("1;USD;2024/9/8 10:00 CET"), "is not a date and time"),
        (rows("1;USD;2024-02-30"), "is not a date"),
        (rows("1;USD"), "row 2: it has 2 cells"),
        (cut_off.to_owned(), "the file is cut off"),
        (rows("1;USD;\"2024-09-01\n"), "row 2: a quote is never"),
        (rows("1;USD;2024-09-01\n\""), "row 3: a quote is never"),
        (rows(&format!("\"{}", "x\n".repeat(1 << 20))), "quote"),
    ] {
        let error = read_bill(text.as_bytes(), &ClusterObjects::default()).unwrap_err();
        assert!(error.contains(cause), "{cause}: {error}");
    }
}

#[test]
fn a_shared_gpu_costs_what_the_card_costs() {
    // Returns what the node's cards cost, and what a pod pays that asks for one unit.
    let costs = |labels: Value, capacity: Value, asked: &str| {
        let (mut machine, mut user) = (node("a", ""), pod("lab", "train", "a", "0", "0"));
        machine["metadata"]["labels"] = labels;
        for (name, count) in capacity.as_object().unwrap() {
            machine["status"]["capacity"][name] = count.clone();
        }
        user["spec"]["containers"][0]["resources"]["requests"][asked] = "1".into();
        let east = [cluster(&[machine, user])];
        let report = allocate(&east, &PriceSources::default(), &Grouping::Namespace).unwrap();
        // A card costs 700, and the rest of the node 97.60.
        [report.nodes - amount("97.6"), report.allocated].map(|cost| to_f64(cost).round())
    };
    let (gpu, shared) = ("nvidia.com/gpu", "nvidia.com/gpu.shared");
    let (small, large) = ("nvidia.com/mig-1g.5gb", "nvidia.com/mig-3g.20gb");
    let gfd = |count: &str, replicas: &str, product: &str| json!({"nvidia.com/gpu.count": count, "nvidia.com/gpu.replicas": replicas, "nvidia.com/gpu.product": product});
    let gke = json!({"cloud.google.com/gke-gpu-partition-size": "1g.5gb", "cloud.google.com/gke-max-shared-clients-per-gpu": "2"});
    // Nodes that offer one resource. Time slicing and MPS have the same labels.
    for (labels, units, expected) in [
        (json!({}), "2", [1400.0, 700.0]),
        (gfd("1", "1", "Tesla-T4"), "1", [700.0, 700.0]),
        (gfd("1", "10", "Tesla-T4-SHARED"), "10", [700.0, 70.0]),
        (
            gfd("7", "1", "A100-SXM4-40GB-MIG-1g.5gb"),
            "7",
            [700.0, 100.0],
        ),
        (
            gfd("16", "1", "A100-SXM4-40GB-MIG-3g.20gb"),
            "16",
            [5600.0, 350.0],
        ),
        (
            gfd("32", "1", "A100-SXM4-40GB-MIG-1g.10gb"),
            "32",
            [5600.0, 175.0],
        ),
        (
            gfd("8", "5", "NVIDIA-A30-MIG-1g.6gb-SHARED"),
            "40",
            [1400.0, 35.0],
        ),
        (gke, "14", [700.0, 50.0]),
    ] {
        let found = costs(labels.clone(), json!({gpu: units}), gpu);
        assert_eq!(found, expected, "{labels}");
    }
    for (resource, units, expected) in [
        ("amd.com/gpu", "1", [700.0, 700.0]),
        (shared, "4", [700.0, 175.0]),
        (small, "7", [700.0, 100.0]),
    ] {
        let found = costs(json!({}), json!({resource: units}), resource);
        assert_eq!(found, expected, "{resource}");
    }
    // Nodes that offer several.
    let t4 = |capacity, asked| costs(gfd("2", "4", "Tesla-T4"), capacity, asked);
    assert_eq!(t4(json!({gpu: "0", shared: "8"}), shared), [1400.0, 175.0]);
    assert_eq!(t4(json!({gpu: "1", shared: "4"}), gpu), [1400.0, 700.0]);
    let mixed = json!({gpu: "1", small: "4", large: "1"});
    let found = costs(gfd("2", "1", "A100-SXM4-40GB"), mixed, large);
    assert_eq!(found, [1400.0, 300.0]);
}

#[test]
fn a_pod_pays_for_its_use_without_the_names_of_its_containers() {
    let mut east = cluster(&[node("a", ""), pod("lab", "busy", "a", "100m", "0")]);
    let used = NodeSize {
        cores: 1.0,
        ..NodeSize::default()
    };
    east.used
        .insert(["lab", "busy", ""].map(str::to_owned), used);
    let found = groups(&east, &PriceSources::default(), &Grouping::Namespace);
    assert_eq!(found[0], "lab 16");
}

#[test]
fn a_price_sheet_prices_nodes_and_mixes_no_currencies() {
    let plain = read_sheet("instance_type,hourly_price,currency\nm5.xlarge,0.2,EUR\n").unwrap();
    let saved = read_sheet("Prices\nInstance Type;Price per hour;CURRENCY\nM5.XLarge;0,20;eur");
    assert_eq!(saved.as_ref(), Ok(&plain));
    let grouped = read_sheet("instance_type;price\na;1,234\nb;1,234,567\n").unwrap();
    assert_eq!(grouped.hourly("a", ""), Some(1234.into()));
    let twice = read_sheet("instance_type,price\na,1\nA,2\n").unwrap_err();
    assert_eq!(twice, "row 3: A already has another price");

    let sources = PriceSources {
        sheet: Some(plain),
        ..PriceSources::default()
    };
    let known = cluster(&[node("a", "")]);
    assert_eq!(groups(&known, &sources, &Grouping::Cluster), ["(idle) 146"]);
    let half = sources.prices(&known.objects).monthly(2.0, 8_589_934_592.0);
    assert_eq!(
        half.to_string(),
        "73.00 EUR a month at the prices of the price sheet"
    );
    let mut other = node("b", "");
    other["metadata"]["labels"] = json!({});
    let error = allocate(&[cluster(&[other])], &sources, &Grouping::Cluster).unwrap_err();
    assert!(error.contains("in EUR and lacks 1 node"), "{error}");
}

#[test]
fn a_pod_pays_for_its_request_or_its_use() {
    let mut web = pod("shop", "web-0", "a", "1", "4Gi");
    web["metadata"]["ownerReferences"] =
        json!([{"kind": "StatefulSet", "name": "web", "controller": true}]);
    let mut done = pod("shop", "done", "a", "1", "1Gi");
    done["status"] = json!({"phase": "Succeeded"});
    let owner = json!({"namespace": "shop", "name": "web", "labels": {"team": "red"}});
    let mut east = cluster(&[
        node("a", ""),
        json!({"kind": "StatefulSet", "metadata": owner}),
        web,
        done,
        pod("lab", "pending", "", "1", "1Gi"),
        pod("lab", "busy", "a", "100m", "1Gi"),
    ]);
    let used = NodeSize {
        cores: 0.5,
        bytes: 1000.0,
        gpus: 0.0,
    };
    let container = ["lab", "busy", "app"].map(str::to_owned);
    east.used.insert(container, used);
    for (by, web, busy) in [
        (Grouping::Namespace, "shop", "lab"),
        (Grouping::Workload, "shop/StatefulSet/web", "lab/Pod/busy"),
        (Grouping::Label("team".to_owned()), "red", "(no label)"),
    ] {
        assert_eq!(
            groups(&east, &PriceSources::default(), &by).join(", "),
            format!("{web} 24.4, {busy} 10.1, (idle) 63.1")
        );
    }
}

#[test]
fn a_node_that_is_billed_by_the_pod_costs_what_its_pods_do() {
    let labelled = |name: &str, labels: Value| {
        let mut node = node(name, "");
        node["metadata"]["labels"] = labels;
        node
    };
    let mut hook = pod("serverless", "hook", "fargate", "250m", "256Mi");
    hook["metadata"]["annotations"] = json!({"CapacityProvisioned": "0.25vCPU 0.5GB"});
    let cluster = cluster(&[
        node("machine", ""),
        labelled("virtual", json!({"type": "virtual-kubelet"})),
        labelled(
            "fargate",
            json!({"eks.amazonaws.com/compute-type": "fargate"}),
        ),
        pod("burst", "render", "virtual", "1", "2Gi"),
        hook,
    ]);
    let found = groups(&cluster, &PriceSources::default(), &Grouping::Namespace);
    assert_eq!(found, ["burst 20.2", "serverless 5.05", "(idle) 97.6"]);
}

#[test]
fn nodes_are_found_in_the_bills_of_each_cloud() {
    let set = "/subscriptions/s/resourceGroups/g/providers/c/virtualMachineScaleSets/pool";
    let east = cluster(&[
        node("aws", "aws:///us-east-1a/i-0a"),
        node("azure-0", &format!("azure://{set}/virtualMachines/0")),
        node("azure-1", &format!("azure://{set}/virtualMachines/1")),
        node("google", "gce://project/zone/gke-1"),
        pod("aws", "p", "aws", "4", "16Gi"),
        pod("azure", "p", "azure-0", "4", "16Gi"),
        pod("google", "p", "google", "4", "16Gi"),
    ]);
    let google = "//compute.googleapis.com/projects/1/zones/zone/instances/gke-1";
    let day = |day| {
        charge(day, 24, "VM", "arn:aws:ec2:us-east-1:1:instance/i-0a")
            + charge(day, 20, "VM", &set.to_lowercase()).as_str()
            + charge(day, 4, "VM", google).as_str()
            + charge(day, 1, "Storage", "i-0a-backup").as_str()
    };
    let sources = with_bill(&[1, 2].map(day).concat(), &east);
    assert_eq!(
        groups(&east, &sources, &Grouping::Namespace).join(", "),
        "aws 48, azure 20, google 8, (idle) 20, (other charges) 2"
    );
    // The four nodes cost 2 an hour.
    let prices = sources.prices(&east.objects);
    let (_, billed) = prices.billed_day.unwrap();
    let one_node = prices.monthly(4.0, 17_179_869_184.0).amount.round_dp(6);
    assert_eq!(
        (prices.basis, one_node, billed.amount),
        (PriceBasis::Bill, amount("365"), amount("1460"))
    );
}

#[test]
fn a_replaced_node_is_allocated_and_a_spot_node_is_named() {
    let mut spot = node("a", "aws:///z/i-a");
    spot["metadata"]["labels"]["karpenter.sh/capacity-type"] = "spot".into();
    let mut east = cluster(&[spot]);
    let notes = allocate(
        &[east.clone()],
        &PriceSources::default(),
        &Grouping::Cluster,
    )
    .unwrap()
    .notes;
    assert!(notes[0].contains("1 spot node"), "{notes:?}");
    let size = |share: f64| NodeSize {
        cores: 4.0 * share,
        bytes: 16e9 * share,
        gpus: 0.0,
    };
    let job = picket_inventory::ProblemSubject::new("Job", &("lab".into(), "load".into()));
    east.replaced.push(ReplacedNode {
        provider_id: "aws:///z/i-b".into(),
        capacity: size(0.5),
        requests: vec![(job, size(0.5))],
    });
    let rows = charge(1, 7, "VM", "i-a")
        + charge(1, 90, "VM", "i-b").as_str()
        + charge(1, 3, "Disks", "").as_str();
    let sources = with_bill(&rows, &cluster(&[node("a", "i-a"), node("b", "i-b")]));
    assert_eq!(
        groups(&east, &sources, &Grouping::Namespace),
        ["lab 90", "(idle) 7", "(other charges) 3"]
    );
}

#[test]
fn a_jump_is_a_finding_that_names_what_grew() {
    let findings = |days: &[u32]| {
        let rows = days.iter().map(|&day| {
            let weekly = if day % 7 == 3 { 150 } else { 100 };
            let queues = if day >= 20 { 90 } else { 10 };
            charge(day, weekly, "Compute", "") + charge(day, queues, "Queues", "").as_str()
        });
        let sources = with_bill(&rows.collect::<String>(), &cluster(&[]));
        let mut supplied = Supplied::default();
        supplied.insert(sources.bill.unwrap().recent_jumps());
        let objects = ClusterObjects::default();
        let mut inputs = CheckInputs::new(None, &objects, Timestamp::default());
        inputs.supplied = &supplied;
        let check = crate::checks::ALL.iter().find(|c| c.name == "spend-jump");
        let found = (check.unwrap().run)(&inputs).into_iter();
        found.map(|found| found.summary).collect::<Vec<_>>()
    };
    assert_eq!(
        findings(&Vec::from_iter(1..=26)),
        ["spend on 2024-09-20 was 190.00 USD, where 110.00 is usual; Queues grew by 80.00"]
    );
    assert!(findings(&Vec::from_iter(1..=27)).is_empty(), "it is old");
    assert!(findings(&Vec::from_iter(1..=19)).is_empty());
    assert!(findings(&[18, 19, 20]).is_empty(), "a week is needed");
}

proptest! {
    #[test]
    fn allocated_plus_idle_is_what_the_nodes_cost(
        charges in prop::collection::vec((0..5_usize, 0..i64::from(u32::MAX), 0..12_u32), 1..30),
        pods in prop::collection::vec((0..5_usize, 0..3000_u32, 0..9000_u32), 0..30),
        has_credit in any::<bool>(),
    ) {
        // Node 4 is not in the cluster, and the pods often ask for more than a node has.
        let node_of = |n: usize| node(&format!("n{n}"), &format!("aws:///zone/i-{n}"));
        let mut manifests: Vec<_> = (0..4).map(node_of).collect();
        for (number, (on, cpu, memory)) in pods.into_iter().enumerate() {
            let (namespace, name) = (format!("ns{}", number % 3), format!("p{number}"));
            let (cpu, memory) = (format!("{cpu}m"), format!("{memory}Mi"));
            manifests.push(pod(&namespace, &name, &format!("n{on}"), &cpu, &memory));
        }
        let (mut rows, mut nodes, mut total) = (String::new(), Decimal::ZERO, Decimal::ZERO);
        for (number, (on, digits, places)) in charges.into_iter().enumerate() {
            let sign = if has_credit && number % 2 == 0 { -1 } else { 1 };
            let cost = Decimal::new(sign * digits, places);
            rows.push_str(&charge(1, cost, "VM", &format!("i-{on}")));
            total += cost;
            nodes += if on < 4 { cost } else { Decimal::ZERO };
        }
        let east = cluster(&manifests);
        let sources = with_bill(&rows, &east);
        let report = allocate(&[east], &sources, &Grouping::Namespace).unwrap();
        let costs = || report.groups.iter().map(|(_, cost)| *cost);
        prop_assert_eq!((report.allocated + report.idle, report.nodes), (nodes, nodes));
        prop_assert_eq!((costs().sum::<Decimal>(), report.total), (total, total));
        prop_assert!(has_credit || costs().all(|cost| cost >= Decimal::ZERO));
    }
}
