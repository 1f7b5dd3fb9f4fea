//! The everyday commands with a project's token, and its bill across a change of leader.

use crate::cluster::Cluster;
use serde_json::Value;

const MIB: usize = 1 << 20;

#[test]
fn a_project_works_by_plain_names_and_is_metered() {
    let cluster = Cluster::start(&["--metas", "3", "--disk-size", "2G"]);
    let dir = cluster.dir.to_str().unwrap();
    let run = |line: &str| {
        let words: Vec<String> = line.split(' ').map(|word| word.replace("DIR", dir)).collect();
        cluster.run(&words.iter().map(String::as_str).collect::<Vec<_>>())
    };
    let admin = |line: &str| run(line).expect(0).json();
    let user = |line: &str| admin(&format!("{line} --token-file DIR/bob"));
    let refused = |line: &str| run(&format!("{line} --token-file DIR/bob")).expect(1).json()["error"]["kind"].take();
    let names = |list: Value| list.as_array().unwrap().iter().map(|item| item["name"].clone()).collect::<Vec<_>>();
    admin("project create acme --stored 1M");
    let token = admin("token create bob --role operator --project acme");
    std::fs::write(cluster.dir.join("bob"), token["token"].as_str().unwrap()).unwrap();
    std::fs::write(cluster.dir.join("in.raw"), vec![7; MIB]).unwrap();
    admin("volume create v --size 1M");
    user("volume create v --size 1M");
    assert_eq!(names(admin("volume list")), ["acme:v", "v"]);
    assert_eq!(names(user("volume list")), ["v"]);

    let billed = |mib: usize| {
        cluster.until("the bill", |_| {
            let project = user("project quota acme");
            (project["usage"]["write_bytes"] == mib * MIB && project["used"]["stored_bytes"] == 3 * MIB).then_some(())
        })
    };
    user("volume import DIR/in.raw v");
    billed(1);
    assert_eq!(refused("snapshot create v@s"), "over-quota");
    // Writes go on above the quota, and the next leader books them.
    std::fs::write(cluster.dir.join("in.raw"), vec![8; MIB]).unwrap();
    user("volume import DIR/in.raw v --overwrite");
    cluster.kill(&format!("meta-{}", cluster.status()["leader"]));
    billed(2);
    assert_eq!(user("project usage")["write_bytes"], 2 * MIB);
    admin("project quota acme --stored none");

    assert_eq!(user("volume attach v")["socket"].as_str(), cluster.socket("acme:v").to_str());
    for name in ["v --token-file DIR/bob", "acme:v", "v --project acme"] {
        // The usage is unknown while the gateway is slow to respond.
        let show = format!("volume show {name}");
        let shown = cluster.until("the usage is known", |_| Some(admin(&show)).filter(|it| !it["usage"].is_null()));
        assert_eq!(shown["usage"]["written"], MIB, "{shown}");
    }
    user("snapshot create v@s");
    user("volume create c --from v@s");
    user("backup init DIR/backups");
    assert_eq!(user("backup create v@s --repository DIR/backups")["name"], "acme:v@s");
    assert_eq!(refused("backup restore v@s r --lazy --repository DIR/backups"), "forbidden");
    user("backup restore v@s r --repository DIR/backups");
    user("volume export r DIR/out.raw");
    assert!(std::fs::read(cluster.dir.join("out.raw")).unwrap() == vec![8; MIB]);
}
