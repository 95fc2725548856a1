//! A local folder that is locked for one sync, with its state.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Result, bail};
use kepler_local::platform::host_name;
use kepler_requests::{Client, Failure};
use kepler_terminal::output::Output;
use serde_json::json;

use crate::two_way::Config;
use crate::two_way::disk::{Disk, Hints, RuleFollower};
use crate::two_way::feed::{check_is_no_file, set_folder};
use crate::two_way::state::{Home, Settings, State, id_of, origin};
use crate::two_way::status::pause;

pub struct Folder {
    /// See [`kepler_sync::Save::writer`].
    pub writer: String,
    pub state: State,
    /// After `state`, so that the lock outlasts the database.
    pub home: Home,
    pub hints: Arc<Hints>,
}

impl Folder {
    pub fn open(local: &Path, config: &Config, output: &Output) -> Result<Self> {
        pause::check(&Home::of(local)?)?;
        let home = Home::lock(local)?;
        let mut settings = Settings::load(&home)?;
        settings.check_folder(&home, config)?;
        let mut state = State::open(&home.database())?;
        if let Some(why) = why_unfit(&state, &home, &mut settings, config)? {
            drop(state);
            state = origin::start_over(&home, why, output)?;
        }
        origin::record(&state, &home)?;
        if let Some(rules) = &config.rules {
            let dropped = settings.rules.iter().filter(|old| !old.include && !rules.contains(old));
            if let Some(first) = dropped.map(|old| &old.pattern).next() {
                let text =
                    format!("the given rules replace the folder's earlier ones, which excluded {first:?}");
                output.warn(&json!({ "type": "problem", "message": text }), &text);
            }
            settings.rules.clone_from(rules);
            settings.rule_copies = config.filter.copies();
        }
        settings.save(&home)?;
        // Without the note, a folder that has lost its state is merged again, which deletes nothing.
        let _ = home.remember();
        Self::new(home, state)
    }

    /// The same folder with a copy of its state in the empty folder `scratch`. It works beside a running sync.
    pub fn rehearsal(local: &Path, config: &Config, scratch: &Path, output: &Output) -> Result<Self> {
        let real = Home::of(local)?;
        let mut settings = Settings::load(&real)?;
        settings.check_folder(&real, config)?;
        let home = real.rehearsal(scratch)?;
        if real.has_state()? {
            let copy = || {
                let state = State::open(&real.database())?;
                let why = why_unfit(&state, &real, &mut settings, config)?;
                if why.is_none() {
                    state.copy_to(&home.database())?;
                }
                Ok(why)
            };
            if let Some(why) = unless_damaged(copy)? {
                output
                    .note(&format!("the sync state {why}, so both sides would be merged as in a first sync"));
            }
        }
        let state = State::open(&home.database())?;
        settings.save(&home)?;
        Self::new(home, state)
    }

    /// Checks that the store's folder can be this one's counterpart, and notes it. It is called whenever a node answers for
    /// the first time or after a failure.
    pub async fn pair(&self, client: &Client, config: &Config) -> Result<()> {
        let mut settings = Settings::load(&self.home)?;
        if settings.folder.is_none() {
            check_is_no_file(client, &config.prefix).await?;
            settings.given_folder.clone_from(&config.given_prefix);
        }
        let account = client.account().await?;
        if let (Some(before), Some(now)) = (&settings.cluster, &account.cluster)
            && before != now
        {
            bail!(Failure::Usage(format!(
                "{} belongs to a different cluster ({now}) than the one {} was synchronized with ({before}); if the \
                 change is intended, run the sync once with --new-cluster, which merges both sides and deletes nothing",
                client.nodes.address(),
                self.home.root.display()
            )));
        }
        settings.cluster = settings.cluster.or_else(|| account.cluster.clone());
        settings.account = Some(account);
        settings.set_folder(&config.prefix);
        settings.save(&self.home)?;
        set_folder(&self.state, &config.prefix)
    }

    pub fn disk(&self) -> Disk<'_> {
        Disk::new(&self.home, &self.state, &self.hints)
    }

    pub fn rules<'a>(&'a self, config: &'a Config) -> RuleFollower<'a> {
        RuleFollower { filter: &config.filter, home: &self.home, hints: &self.hints }
    }

    fn new(home: Home, state: State) -> Result<Self> {
        // A copy that an earlier release has used has the same random id, but another path or host.
        let writer = id_of(&home.root.join(format!("{} {}", host_name(), state.random_id()?)));
        let hints = Arc::new(Hints::default());
        hints.add("");
        Ok(Self { writer, state, home, hints })
    }
}

/// Why the state cannot be used, if it cannot. With `--new-cluster`, the settings move to that cluster.
fn why_unfit(
    state: &State,
    home: &Home,
    settings: &mut Settings,
    config: &Config,
) -> Result<Option<&'static str>> {
    if config.new_cluster.is_some() && settings.folder.is_some() && settings.cluster != config.new_cluster {
        settings.cluster.clone_from(&config.new_cluster);
        return Ok(Some("belongs to another cluster"));
    }
    state.check_integrity()?;
    origin::mismatch(state, home)
}

fn unless_damaged(read: impl FnOnce() -> Result<Option<&'static str>>) -> Result<Option<&'static str>> {
    read().or_else(|error| if State::is_damage(&error) { Ok(Some("is damaged")) } else { Err(error) })
}
