//! `levee node test-link`.

use crate::errors::{Found, Usage};
use crate::output::Output;
use anyhow::ensure;
use levee_api_client::MetaClient;
use levee_host::nodes::find;
use levee_proto::api::{LinkTest, TestLink, TransportTest};
use levee_proto::units::show_size;
use std::collections::BTreeSet;

/// What to check, by a part of the error.
const RDMA_ADVICE: [(&str, &str); 6] = [
    ("no RDMA device", "`data` must be an address of an interface that `rdma link` lists."),
    ("ulimit", "Raise the limit on locked memory."),
    ("rdma-memory", "Raise `rdma-memory`."),
    ("retry counter", "Packets are lost: compare the MTU of both hosts and the switches, and check flow control."),
    ("REJECTED", "The other node refuses RDMA at this address: see its log."),
    ("no answer", "Check that the other node has an RDMA device, that UDP port 4791 is open, and the MTU."),
];

pub async fn run(meta: &MetaClient, from: &str, to: &str, out: &Output) -> anyhow::Result<()> {
    let (from, to) = (find(meta, from).await?, find(meta, to).await?);
    ensure!(from.id != to.id, Usage("name two different nodes".into()));
    let mut tests = Vec::new();
    for from_core in one_core_per_host(&from.cores) {
        for to_core in one_core_per_host(&to.cores) {
            tests.push(meta.admin(&from).test_link(&TestLink { node: to.id, from_core, to_core }).await?);
        }
    }
    let section = |test: &LinkTest| {
        format!("From {} at {} to {} at {}\n{}", from.name, test.source, to.name, test.address, describe(test))
    };
    out.result(&tests, || tests.iter().map(section).collect::<Vec<_>>().join("\n\n"))?;
    for (name, result) in tests.iter().flat_map(|test| [("TCP", &test.tcp), ("RDMA", &test.rdma)]) {
        let has_failed = matches!(result, TransportTest::Failed { .. });
        ensure!(!has_failed, Found(format!("{} does not reach {} by {name}", from.name, to.name)));
    }
    Ok(())
}

/// The first core at each IP address or host name: each may stand for another card.
fn one_core_per_host(addresses: &[String]) -> Vec<u16> {
    let mut seen = BTreeSet::new();
    let hosts = addresses.iter().map(|address| address.rsplit_once(':').map_or(&**address, |(host, _)| host));
    (0..).zip(hosts).filter(|(_, host)| seen.insert(*host)).map(|(core, _)| core).collect()
}

fn describe(test: &LinkTest) -> String {
    let mut lines = vec![format!("TCP      {}", result(&test.tcp))];
    if matches!(test.tcp, TransportTest::Failed { .. }) {
        lines.push("         Check that the other daemon runs, and that no firewall blocks this port.".into());
    }
    lines.push(format!("RDMA     {}", result(&test.rdma)));
    if let (TransportTest::Works { .. }, TransportTest::Failed { detail }) = (&test.tcp, &test.rdma) {
        let advice = RDMA_ADVICE.iter().find(|(part, _)| detail.contains(part)).map(|(_, advice)| *advice);
        lines.push(format!("         Links use TCP instead. {}", advice.unwrap_or("See the logs of both daemons.")));
    }
    if !test.devices.is_empty() {
        lines.push(format!("Devices  {}", test.devices.join(", ")));
    }
    lines.join("\n")
}

fn result(test: &TransportTest) -> String {
    match test {
        TransportTest::Works { p50_ns, p99_ns, bytes_per_second } => {
            let [p50, p99] = [p50_ns, p99_ns].map(|ns| *ns as f64 / 1000.0);
            format!("round trip {p50:.1} µs (p99 {p99:.1}), {}/s", show_size(*bytes_per_second))
        }
        TransportTest::Unavailable { detail } => format!("not tested: {detail}"),
        TransportTest::Failed { detail } => format!("failed: {detail}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_card_is_tested_once() {
        let addresses = ["10.0.0.1:1", "10.0.0.1:2", "[fd00::1]:3", "10.0.1.1:4", "[fd00::1]:5"].map(String::from);
        assert_eq!(one_core_per_host(&addresses), [0, 2, 3]);
    }

    #[test]
    fn rdma_is_blamed_only_if_tcp_works() {
        let failed = TransportTest::Failed { detail: "transport retry counter exceeded".into() };
        let works = TransportTest::Works { p50_ns: 51_250, p99_ns: 90_000, bytes_per_second: 1 << 30 };
        let test = |tcp| LinkTest {
            source: String::new(),
            address: String::new(),
            devices: vec![],
            tcp,
            rdma: failed.clone(),
        };
        assert!(describe(&test(works)).contains("MTU"));
        let text = describe(&test(failed.clone()));
        assert!(text.contains("firewall") && !text.contains("MTU"), "{text}");
    }
}
