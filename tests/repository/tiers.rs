//! No test may be left out unnoticed: by a skip, or because no tier builds its binary.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::tidy::root;

#[test]
fn a_skipped_test_fails_ci_unless_the_kernel_lacks_a_feature() {
    let summary = Path::new(env!("CARGO_TARGET_TMPDIR")).join("summary");
    for (step, ci, passes, says) in [
        ("true", "true", true, "all passed"),
        ("false", "", false, "failed steps: 1"),
        ("echo SKIPPED helm >&2", "", true, "skipped tests: 1"),
        ("echo SKIPPED helm >&2", "true", false, "skipped: helm"),
        ("echo 'SKIPPED cuts: [kernel]'", "true", true, "excuses 1"),
    ] {
        fs::write(&summary, "").unwrap();
        let script = r#"deploy/step.sh test "$0"; deploy/summary.sh "$STARLING_SUMMARY""#;
        let output = Command::new("sh")
            .args(["-c", script, step])
            .env("STARLING_SUMMARY", &summary)
            .env("CI", ci)
            .current_dir(root())
            .output()
            .unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.success(), passes, "{text}");
        assert!(text.contains(says), "{text}");
        assert_eq!(text.contains("all passed"), step == "true", "{text}");
    }
}

#[test]
fn the_makefile_names_every_test_binary() {
    let makefile = fs::read_to_string(root().join("Makefile")).unwrap();
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--no-deps", "--offline", "--format-version=1"])
        .output()
        .unwrap();
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    for package in metadata["packages"].as_array().unwrap() {
        for target in package["targets"].as_array().unwrap() {
            let kind = target["kind"][0].as_str().unwrap();
            let option = format!("--{kind} {}", target["name"].as_str().unwrap());
            if target["test"] == true && ["test", "example"].contains(&kind) {
                assert!(makefile.contains(&option), "no tier has {option}");
            }
        }
    }
}
