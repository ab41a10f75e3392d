//! Checks that the tree shows the design.

use super::{linked_crates, workspace_root};

#[test]
fn large_crates_keep_their_modules_in_folders() {
    for (folder, expected) in [
        (
            "src",
            &["agent_program.rs", "cli.rs", "lib.rs", "main.rs"][..],
        ),
        ("shared/core/src", &["lib.rs"]),
        (
            "shared/detection/src",
            &[
                "detector.rs",
                "intake.rs",
                "lib.rs",
                "settings.rs",
                "tests.rs",
            ],
        ),
        ("shared/cluster/kubernetes/src", &["client.rs", "lib.rs"]),
    ] {
        let entries = std::fs::read_dir(workspace_root().join(folder)).expect("a folder");
        let mut loose: Vec<_> = entries
            .flatten()
            .filter(|entry| entry.path().is_file())
            .map(|entry| entry.file_name())
            .collect();
        loose.sort();
        assert_eq!(loose, expected, "move new files of {folder} into a folder");
    }
}

/// The observer grades what the actuator does, and only the actuator may write.
#[test]
fn observer_and_actuator_do_not_depend_on_each_other() {
    let observer = linked_crates("picket-observer");
    assert!(observer.contains("picket-detection"), "{observer:?}");
    assert!(!observer.contains("picket-actuator"));
    let actuator = linked_crates("picket-actuator");
    assert!(actuator.contains("picket-core"), "{actuator:?}");
    assert!(!actuator.contains("picket-observer"));
}
