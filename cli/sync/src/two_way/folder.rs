//! A local folder that is locked for one sync, with its state.

use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use kepler_local::platform::host_name;
use kepler_requests::Client;

use super::Config;
use super::disk::Disk;
use super::feed::check_is_no_file;
use super::hints::Hints;
use super::home::{Home, id_of};
use super::state::State;
use super::status;

pub struct Folder {
    /// See [`kepler_sync::Save::writer`].
    pub writer: String,
    pub state: State,
    /// After `state`, so that the lock outlasts the database.
    pub home: Home,
    pub hints: Arc<Hints>,
}

impl Folder {
    pub fn open(local: &Path, config: &Config) -> Result<Self> {
        let home = Home::lock(local)?;
        let state = State::open(&home.database())?;
        status::check_folder(&state, &home, &config.prefix)?;
        // Without the note, a folder that has lost its state is merged again, which deletes nothing.
        let _ = home.remember();
        // A copy of the folder has the same random id, but another path or host.
        let writer = id_of(&home.root.join(format!("{} {}", host_name(), state.random_id()?)));
        let hints = Arc::new(Hints::default());
        hints.add("");
        Ok(Self { writer, state, home, hints })
    }

    /// Checks that the store's folder can be this one's counterpart, and notes it. It is called once a node has answered.
    pub async fn pair(&self, client: &Client, config: &Config) -> Result<()> {
        if self.state.get::<String>(status::FOLDER)?.is_none() {
            check_is_no_file(client, &config.prefix).await?;
        }
        self.state.set(status::FOLDER, &config.prefix)
    }

    pub fn disk(&self) -> Disk<'_> {
        Disk::new(&self.home, &self.state, &self.hints)
    }
}
