//! How many transfers start at once.

use super::*;

#[test]
fn only_uploads_in_pages_share_a_place() {
    for (uses_pages, sides, expected) in [
        (true, [0, 1, 0], 384),
        (true, [0, 32 << 10, 0], 96),
        (true, [0, 1 << 20, 0], 48),
        (true, [0, 2 << 20, 0], 12),
        (true, [0, 0, 1], 48),
        (false, [0, 1, 0], 48),
    ] {
        let entries: Vec<_> = (0..500).map(|number| entry(&format!("{number:03}"), sides)).collect();
        let planned = actions(&entries, 0, 0).unwrap();
        let mut scheduler = Scheduler::default();
        scheduler.replan(entries, planned, &[]);
        scheduler.uses_pages = uses_pages;
        assert_eq!(scheduler.start().len(), expected, "{sides:?}");
        scheduler.uses_pages = false;
        assert!(scheduler.start().is_empty());
    }
}
