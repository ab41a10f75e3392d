use super::*;

fn simulate(work: impl Future<Output = ()> + Send + 'static) {
    executor::run(1, 100_000, work).unwrap();
}

#[test]
fn power_failure_tears_only_unsynced_writes() {
    simulate(async {
        let mut kept_sizes = std::collections::BTreeSet::new();
        for seed in 0..64 {
            let machine_disk = MachineDisk::new(1, seed);
            let disk = machine_disk.mount();
            let path = Path::new("/d/a");
            let mut file = disk.open(path, OpenMode::New).unwrap();
            file.append(&[1; 700]).unwrap();
            file.sync(SyncMode::Data).await.unwrap();
            disk.sync_dir(Path::new("/d")).await.unwrap();
            file.append(&[2; 2_000]).unwrap();
            machine_disk.crash(true);
            assert!(
                file.append(&[3]).is_err(),
                "a file handle from before the crash should fail"
            );
            let read = machine_disk.mount().read(path).unwrap();
            assert_eq!(read[..700], [1; 700]);
            kept_sizes.insert(read.len());
        }
        assert!(
            kept_sizes.contains(&700) && kept_sizes.contains(&2_700) && kept_sizes.len() > 3,
            "{kept_sizes:?}"
        );
    });
}

/// If both names survived, a later write to the old name would also change the
/// file under the new one.
#[test]
fn rename_is_atomic() {
    simulate(async {
        let (mut moved, mut stayed) = (0, 0);
        for seed in 0..64 {
            let machine_disk = MachineDisk::new(1, seed);
            let disk = machine_disk.mount();
            let (old, new) = (Path::new("/d/a.tmp"), Path::new("/d/a"));
            disk.open(old, OpenMode::New).unwrap();
            disk.sync_dir(Path::new("/d")).await.unwrap();
            disk.rename(old, new).unwrap();
            machine_disk.crash(true);
            match machine_disk
                .mount()
                .list(Path::new("/d"))
                .unwrap()
                .as_slice()
            {
                [path] if path == new => moved += 1,
                [path] if path == old => stayed += 1,
                names => panic!("seed {seed}: {names:?}"),
            }
        }
        assert!(moved > 0 && stayed > 0, "{moved} {stayed}");
    });
}

#[test]
fn data_of_a_failed_sync_survives_only_in_the_page_cache() {
    simulate(async {
        let machine_disk = MachineDisk::new(1, 7);
        let disk = machine_disk.mount();
        let path = Path::new("/d/a");
        let mut file = disk.open(path, OpenMode::New).unwrap();
        disk.sync_dir(Path::new("/d")).await.unwrap();
        file.append(b"lost").unwrap();
        machine_disk.set_behavior(DiskBehavior {
            fail_next_sync: true,
            ..DiskBehavior::HEALTHY
        });
        assert!(file.sync(SyncMode::Data).await.is_err());
        file.sync(SyncMode::Data).await.unwrap();
        machine_disk.crash(false);
        assert_eq!(
            machine_disk.mount().read(path).unwrap(),
            b"lost",
            "the data should survive a process crash in the page cache"
        );
        machine_disk.crash(true);
        assert_eq!(
            machine_disk.mount().read(path).unwrap(),
            b"",
            "a power failure should lose the data of a failed sync"
        );
    });
}
