//! Large changes, which become tables without the journal.

use super::*;
use crate::checkpoint::index_store::{ingest, skips_journal};
use crate::limits::{CHECKPOINT_TABLE_BYTES_MIN, CHECKPOINT_UNMERGED_TABLES_MAX};
use crate::random::Random;

/// Makes any change a large one.
fn ballast() -> Change {
    set("ballast", &"x".repeat(CHECKPOINT_TABLE_BYTES_MIN))
}

fn state(store: &dyn CheckpointStore, group: Group) -> (Vec<String>, Option<AppliedMark>) {
    let mut records = records(store, group);
    // Keeps the ballast out of a failure's message.
    records.iter_mut().for_each(|record| record.truncate(12));
    (records, store.mark(group).unwrap())
}

#[test]
fn large_change_is_not_journaled_and_is_not_undone_by_the_journal() {
    let directory = Directory::new();
    let store = IndexStore::open(&directory.0).unwrap();
    store.write(2, &mark(5), vec![set("a", "old"), set("b", "old"), set("c", "old")]).unwrap();
    let (view, before) = (store.view(2).unwrap().unwrap(), journal(&directory));
    store.write(2, &mark(6), vec![ballast(), set("b", "new"), (b"a".to_vec(), None)]).unwrap();
    assert!(journal(&directory) == before);
    assert_eq!(drain(view), ["a=old", "b=old", "c=old"]);
    drop(store);
    let (records, found) = state(&IndexStore::open(&directory.0).unwrap(), 2);
    assert_eq!(records, ["b=new", "ballast=xxxx", "c=old"]);
    assert_eq!(found, Some(mark(6)));
}

#[test]
fn large_change_that_cannot_be_written_leaves_the_checkpoint_before_it() {
    let directory = Directory::new();
    let store = IndexStore::open(&directory.0).unwrap();
    store.write(2, &mark(5), vec![set("a", "old")]).unwrap();
    let before = state(&store, 2);
    let (tables, away) = (directory.0.join("keyspaces"), directory.0.join("away"));
    std::fs::rename(&tables, &away).unwrap();
    store.write(2, &mark(6), vec![ballast(), set("a", "new")]).unwrap_err();
    std::fs::rename(&away, &tables).unwrap();
    assert_eq!(state(&store, 2), before);
    drop(store);
    assert_eq!(state(&IndexStore::open(&directory.0).unwrap(), 2), before);
}

#[test]
fn large_changes_return_to_the_journal_while_merges_are_behind() {
    let directory = Directory::new();
    let database = fjall::Database::builder(&directory.0).open().unwrap();
    let never = std::sync::Arc::new(fjall::compaction::Leveled::default().with_l0_threshold(u8::MAX));
    let options = || fjall::KeyspaceCreateOptions::default().compaction_strategy(never);
    let keyspace = database.keyspace("unmerged", options).unwrap();
    let (large, mut tables) = ([ballast()], 0);
    while skips_journal(&keyspace, &large) {
        // The first tables may move to empty levels without a merge.
        assert!(tables < 2 * CHECKPOINT_UNMERGED_TABLES_MAX, "tables pile up");
        ingest(&keyspace, Some(&mark(1)), vec![set("a", "a")]).unwrap();
        tables += 1;
    }
    assert!(tables >= CHECKPOINT_UNMERGED_TABLES_MAX, "{tables}");
}

/// Unsorted, and with repeated keys.
fn random_changes(random: &mut Random, index: Index) -> Vec<Change> {
    let change = |n| {
        let (key, value) = set(&(random.next_u64() % 40).to_string(), &format!("{index}.{n}"));
        (key, value.filter(|_| !random.next_u64().is_multiple_of(3)))
    };
    let mut changes: Vec<Change> = (0..12).map(change).collect();
    changes.extend(random.next_u64().is_multiple_of(2).then(ballast));
    changes
}

#[test]
fn large_and_small_changes_agree_with_the_memory_store_across_merges_and_restarts() {
    let (directory, model, mut random) = (Directory::new(), MemoryCheckpoints::new(), Random::new(11));
    let mut store = IndexStore::open(&directory.0).unwrap();
    for index in 1..=130_u64 {
        let group = Group::from(random.next_u64().is_multiple_of(4));
        let parts = [(); 2].map(|()| random_changes(&mut random, index));
        for store in [&store as &dyn CheckpointStore, &model] {
            if index.is_multiple_of(40) {
                store.begin_install(group).unwrap();
                for part in [parts[0].clone(), vec![ballast()], parts[1].clone()] {
                    let records = part.into_iter().filter_map(|(key, value)| Some((key, value?)));
                    store.put_chunk(group, records.collect()).unwrap();
                }
                store.commit_install(group, &mark(index)).unwrap();
            } else {
                store.write(group, &mark(index), parts[0].clone()).unwrap();
            }
        }
        if random.next_u64().is_multiple_of(6) {
            drop(store);
            store = IndexStore::open(&directory.0).unwrap();
        }
        assert_eq!(state(&store, group), state(&model, group), "after {index}");
    }
}
