//! Help, completion and wrong usage, which need no server.

use crate::support::script::run;

/// What no command takes.
const WRONG_USAGE: &[&[&str]] = &[
    &[],
    &["frobnicate"],
    &["volume"],
    &["volume", "create", "v"],
    &["volume", "create", "v", "--size", "0"],
    &["volume", "create", "v", "--size", "4097"],
    &["volume", "create", "v", "--size", "ten"],
    &["volume", "create", "a/b", "--size", "1G"],
    &["volume", "create", "v", "--size", "1G", "--copies", "6"],
    &["volume", "create", "v", "--size", "1G", "--copies", "1", "--min-copies", "2"],
    &["volume", "attach", "v", "--timeout", "soon"],
    &["volume", "attach", "v@"],
    &["volume", "attach", "v@a@b"],
    &["volume", "import", "file", "v@a"],
    &["volume", "delete", "v@a"],
    &["volume", "flatten", "v@a"],
    &["volume", "verify", "v@a"],
    &["snapshot", "list", "v@a"],
    &["volume", "create", "v{}", "--size", "1G"],
    &["volume", "create", "v", "--size", "1G", "--count", "3"],
    &["volume", "create", "v", "--from", "a/b"],
    &["volume", "import", "file"],
    &["volume", "import", "file", "v", "--format", "vmdk"],
    &["image", "import", "file", "v", "--size", "1"],
    &["image", "import", "file", "v", "--copies", "1", "--min-copies", "2"],
    &["image", "export", "v"],
    &["volume", "create", "v", "--from", "a@b@c"],
    &["volume", "create", "v", "--from", "a@b", "--count", "0"],
    &["volume", "create", "v", "--from", "a@b", "--count", "65537"],
    &["volume", "create", "v", "--from", "a@b", "--first", "2"],
    &["volume", "create", "v{}", "--from", "a@b"],
    &["volume", "create", "v", "--from", "a@b", "--copies", "1", "--min-copies", "2"],
    &["volume", "delete"],
    &["volume", "delete", "v{}"],
    &["volume", "delete", "v", "a/b"],
    &["volume", "resize", "v"],
    &["volume", "resize", "v", "--size", "0"],
    &["volume", "recover-epochs"],
    &["volume", "recover-epochs", "v@a"],
    &["volume", "flatten"],
    &["snapshot"],
    &["snapshot", "create"],
    &["snapshot", "create", "v"],
    &["snapshot", "create", "v@a", "v@"],
    &["snapshot", "delete", "v"],
    &["snapshot", "rollback", "v@a", "w@a"],
    &["up", "--metas", "2"],
    &["up", "--cores", "9"],
    &["up", "--repair-after", "0"],
    &["disk", "drain"],
    &["disk", "fail", "node-1"],
    &["cluster"],
    &["cluster", "limits", "--over-provision", "0"],
    &["cluster", "limits", "--over-provision", "many"],
    &["cluster", "limits", "--warn", "101%"],
    &["cluster", "limits", "--full", ""],
    &["volume", "show", "v", "--timeout", "3s"],
];

#[test]
fn wrong_usage_is_told_from_failure() {
    for args in WRONG_USAGE {
        let ran = run(args, "http://127.0.0.1:1").expect(2);
        assert!(ran.stdout.is_empty() && !ran.stderr.is_empty(), "{args:?}");
    }
    let ran = run(&["volume", "create", "v", "--size", "0", "--json"], "http://127.0.0.1:1").expect(2);
    assert_eq!(ran.json()["error"]["kind"], "usage");
    let ran = run(&["volume", "create", "v", "--json"], "http://127.0.0.1:1").expect(2);
    assert!(ran.json()["error"]["detail"].as_str().unwrap().contains("--size"), "{}", ran.stdout);
    run(&["status"], "http://h/path").expect(2);
}

#[test]
fn a_size_that_is_none_is_named() {
    for command in ["create", "resize"] {
        let ran = run(&["volume", command, "v", "--size", "-5G"], "http://127.0.0.1:1").expect(2);
        assert!(ran.stderr.contains("'-5G' is not a size"), "{}", ran.stderr);
    }
}

#[test]
fn shells_complete_commands() {
    for shell in ["bash", "zsh", "fish"] {
        let script = run(&["completion", shell], "http://127.0.0.1:1").expect(0).stdout;
        assert!(script.contains("preheat"), "{shell}");
    }
}

#[test]
fn every_command_has_help_with_examples() {
    let commands: [&[&str]; 37] = [
        &[],
        &["up"],
        &["down"],
        &["status"],
        &["top"],
        &["volume", "create"],
        &["volume", "list"],
        &["volume", "show"],
        &["volume", "delete"],
        &["volume", "attach"],
        &["volume", "detach"],
        &["volume", "import"],
        &["volume", "export"],
        &["volume", "verify"],
        &["volume", "resize"],
        &["volume", "flatten"],
        &["volume", "recover-epochs"],
        &["snapshot", "create"],
        &["snapshot", "list"],
        &["snapshot", "diff"],
        &["snapshot", "delete"],
        &["snapshot", "rollback"],
        &["image", "import"],
        &["image", "export"],
        &["image", "list"],
        &["image", "delete"],
        &["backup", "preheat"],
        &["completion"],
        &["node", "list"],
        &["disk", "list"],
        &["disk", "drain"],
        &["disk", "undrain"],
        &["disk", "fail"],
        &["cluster", "limits"],
        &["doctor"],
        &["qemu"],
        &["--json", "status"],
    ];
    for command in commands {
        let help = run(&[command, &["--help"]].concat(), "http://127.0.0.1:1").expect(0).stdout;
        assert!(help.contains("Example") && help.contains("levee"), "{command:?}: {help}");
    }
}
