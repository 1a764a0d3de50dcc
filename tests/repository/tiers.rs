//! No test may be left out unnoticed: by a skip, or because no tier builds or runs it.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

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
    for target in targets() {
        let kind = target["kind"][0].as_str().unwrap();
        let option = format!("--{kind} {}", target["name"].as_str().unwrap());
        if target["test"] == true && ["test", "example"].contains(&kind) {
            assert!(makefile.contains(&option), "no tier has {option}");
        }
    }
}

/// Rustdoc would compile a library only to find that it has no example.
#[test]
fn exactly_the_libraries_with_examples_run_doctests() {
    for library in targets().iter().filter(|target| target["kind"][0] == "lib") {
        let source = Path::new(library["src_path"].as_str().unwrap());
        let has_example = has_doctest(source.parent().unwrap());
        assert_eq!(library["doctest"], has_example, "`doctest` of {source:?}");
    }
}

fn has_doctest(path: &Path) -> bool {
    if path.is_dir() {
        let mut entries = fs::read_dir(path).unwrap();
        return entries.any(|entry| has_doctest(&entry.unwrap().path()));
    }
    let text = String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned();
    let comments = text
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix("//"));
    let fences = comments.filter_map(|comment| comment.get(1..)?.trim().strip_prefix("```"));
    let mut languages = fences.step_by(2);
    languages.any(|language| !["text", "toml"].contains(&language))
}

fn targets() -> Vec<Value> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--no-deps", "--offline", "--format-version=1"])
        .output()
        .unwrap();
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    let packages = metadata["packages"].as_array().unwrap().iter();
    let targets = packages.flat_map(|package| package["targets"].as_array().unwrap());
    targets.cloned().collect()
}
