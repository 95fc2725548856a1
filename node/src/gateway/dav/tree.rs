//! Files and folders as the library asks for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use dav_server::davpath::DavPath;
use dav_server::fs::{FsError, FsResult};
use futures::StreamExt as _;
use kepler_protocol::access::{Caller, Right};
use kepler_protocol::api::{Durability, FolderLine};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::catalog::command::Precondition;
use kepler_protocol::lock;
use kepler_protocol::name::Name;
use kepler_protocol::version::{Dot, Version};
use parking_lot::Mutex;
use warp::http::StatusCode;

use super::Trouble;
use super::entry::{PROPERTIES, Property, properties};
use crate::service::{
    Description, FolderWork, ListQuery, Listed, Piece, ReadError, Services, Source, WriteRequest,
};

/// Names of a page of a listing.
pub(super) const PAGE: usize = 1000;

/// What is at a path.
pub(super) enum Found {
    File(Version),
    /// With its marker, unless there is only something in it.
    Folder(Option<Version>),
}

impl Found {
    /// What is written down of it, if anything is.
    pub const fn version(&self) -> Option<&Version> {
        match self {
            Self::File(version) | Self::Folder(Some(version)) => Some(version),
            Self::Folder(None) => None,
        }
    }
}

/// The files as one caller may use them, for one request.
#[derive(Clone)]
pub(super) struct Tree {
    pub services: Arc<dyn Services>,
    pub caller: Caller,
    pub trouble: Trouble,
    /// What the request is about.
    pub path: String,
    /// The client has said what the file is that it replaces.
    pub unchanged: bool,
    /// The file that the library saw first, and judged by what the client said.
    first: Arc<Mutex<Option<(String, Dot)>>>,
    /// Nothing is to be replaced.
    pub keeps: bool,
    /// The place that something is moved or copied to, where nothing is to be deleted first.
    pub replaced: Option<String>,
    /// Of a request that brings a file: the text in which it shows its locks.
    pub tokens: Option<String>,
    /// What clients note of the files of the last page that was listed.
    pub noted: Arc<Mutex<BTreeMap<String, Vec<Property>>>>,
}

/// The path without a slash at either end.
pub(super) fn text(path: &DavPath) -> FsResult<String> {
    let text = std::str::from_utf8(path.as_bytes()).map_err(|_| FsError::Forbidden)?;
    Ok(text.trim_matches('/').to_owned())
}

pub(super) fn parsed(text: &str) -> FsResult<Name> {
    text.parse().map_err(|_| FsError::Forbidden)
}

pub(super) fn folder(text: &str) -> FsResult<Name> {
    parsed(&format!("{text}/"))
}

impl Tree {
    pub fn new(services: Arc<dyn Services>, caller: Caller, trouble: Trouble) -> Self {
        let (first, replaced, noted) = (Arc::default(), None, Arc::default());
        Self {
            services,
            caller,
            trouble,
            path: String::new(),
            unchanged: false,
            first,
            keeps: false,
            replaced,
            tokens: None,
            noted,
        }
    }

    /// What is at a path. Where there are both a file and a folder of this name, the folder if one is wanted.
    pub async fn find(&self, path: &str, wants_folder: bool) -> FsResult<Found> {
        if path.is_empty() {
            return Ok(Found::Folder(None));
        }
        let head = async |name: &Name| match self.services.head(name).await {
            Ok(head) => Ok(Some(head)),
            Err(ReadError::NotFound(_)) => Ok(None),
            Err(error) => Err(self.trouble.unread(error)),
        };
        let file = parsed(path)?;
        if !wants_folder && let Some(file) = head(&file).await? {
            return Ok(Found::File(file));
        }
        let folder = folder(path)?;
        if let Some(marker) = head(&folder).await? {
            return Ok(Found::Folder(Some(marker)));
        }
        let query = ListQuery { prefix: folder.to_string(), delimiter: None, after: None, limit: 1 };
        let (page, _) = self.services.list(query).await.map_err(|error| self.trouble.unread(error))?;
        if !page.files.is_empty() {
            return Ok(Found::Folder(None));
        }
        let file = if wants_folder { head(&file).await? } else { None };
        file.map(Found::File).ok_or(FsError::NotFound)
    }

    /// Whether all that is in the folder `other` is in `ours` too, and each file is the same there.
    pub async fn has_all_of(&self, ours: &str, other: &str) -> Result<bool, ReadError> {
        let (prefix, mut after) = (format!("{other}/"), None);
        loop {
            let query = ListQuery { prefix: prefix.clone(), delimiter: None, after, limit: PAGE };
            let (page, _) = self.services.list(query).await?;
            for Listed { head, conflicts } in
                page.files.iter().filter(|listed| listed.head.name.as_str() != prefix)
            {
                let Ok(name) = format!("{ours}{}", &head.name.as_str()[other.len()..]).parse() else {
                    return Ok(false);
                };
                match self.services.head(&name).await {
                    Ok(same) if *conflicts == 0 && (name.is_folder() || same.content == head.content) => {}
                    Ok(_) | Err(ReadError::NotFound(_)) => return Ok(false),
                    Err(error) => return Err(error),
                }
            }
            after = page.next;
            if after.is_none() {
                return Ok(true);
            }
        }
    }

    /// Refuses a file that somebody has locked while its bytes came.
    pub async fn demand_unlocked(&self) -> FsResult<()> {
        let Some(tokens) = &self.tokens else { return Ok(()) };
        let locks = self.services.locks(&self.path).await.map_err(|error| self.trouble.unread(error))?;
        lock::check(&locks, &self.path, false, |lock| tokens.contains(&lock.token)).map_err(|_| {
            self.trouble.note(StatusCode::LOCKED);
            FsError::Forbidden
        })
    }

    /// Refuses what would be in no folder.
    pub async fn demand_parent(&self, path: &str) -> FsResult<()> {
        let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
        match self.find(parent, true).await? {
            Found::Folder(_) => Ok(()),
            Found::File(_) => Err(FsError::NotFound),
        }
    }

    /// Something is about to leave its folder. One without a marker gets one, or it would go with the last name in it.
    pub async fn keep_parent(&self) {
        let Some(Ok(parent)) = self.path.rsplit_once('/').map(|(parent, _)| folder(parent)) else { return };
        if let Err(ReadError::NotFound(_)) = self.services.head(&parent).await
            && self.find(&self.path, false).await.is_ok()
        {
            // Somebody else may have been quicker, and a store that is full still takes deletions.
            let _ = self.services.make_folder(parent, Attributes::default(), Precondition::Absent).await;
        }
    }

    pub async fn work(&self, work: FolderWork) -> FsResult<()> {
        let mut lines =
            self.services.change_folder(work).await.map_err(|error| self.trouble.unwritten(error))?;
        while let Some(line) = lines.next().await {
            if let FolderLine::Total { failed, .. } = line {
                return if failed == 0 { Ok(()) } else { Err(FsError::GeneralFailure) };
            }
        }
        self.trouble.note(StatusCode::SERVICE_UNAVAILABLE);
        Err(FsError::GeneralFailure)
    }

    /// What is at a path, for who may read it: to write a name is not to see it.
    pub async fn see(&self, path: &DavPath) -> FsResult<Found> {
        let text = text(path)?;
        let found = self.find(&text, path.is_collection()).await?;
        let is_hidden = matches!(found, Found::File(_)) && !self.caller.may(Right::Read, &parsed(&text)?);
        if is_hidden {
            return Err(FsError::NotFound);
        }
        if let Found::File(version) = &found {
            self.first.lock().get_or_insert_with(|| (text, version.dot));
        }
        Ok(found)
    }

    /// What must hold of a file that is changed or deleted, by what the client has said of it.
    pub fn of_file(&self, name: &Name) -> Precondition {
        let judged = self.first.lock().clone().filter(|(path, _)| self.unchanged && path == name.as_str());
        judged.map_or(Precondition::None, |(_, dot)| Precondition::Head(dot))
    }

    /// What must hold of the place that something is copied or moved to.
    pub const fn of_new_place(&self) -> Precondition {
        if self.keeps { Precondition::Absent } else { Precondition::None }
    }

    /// Writes what clients note of what is at a path.
    pub async fn keep(&self, found: Found, path: &str, kept: &[Property]) -> FsResult<()> {
        let content = found.version().and_then(|version| version.content.clone());
        let (content_type, mut attributes) =
            content.map_or_else(Default::default, |content| (content.content_type, content.attributes));
        attributes.remove(PROPERTIES);
        if !kept.is_empty() {
            let json = serde_json::to_vec(kept).map_err(|_| FsError::GeneralFailure)?;
            attributes.insert(PROPERTIES, json).map_err(|_| FsError::InsufficientStorage)?;
        }
        let written = match found {
            Found::File(version) => {
                let request = WriteRequest {
                    name: version.name.clone(),
                    precondition: Precondition::Head(version.dot),
                    pieces: vec![Piece::Whole(Source::Version(Box::new(version)))],
                    description: Some(Description { content_type, attributes }),
                    durability: Durability::Quorum,
                    sums: None,
                };
                self.services.write(request).await
            }
            Found::Folder(marker) => {
                let precondition =
                    marker.map_or(Precondition::Absent, |marker| Precondition::Head(marker.dot));
                self.services.make_folder(folder(path)?, attributes, precondition).await
            }
        };
        written.map(drop).map_err(|error| self.trouble.unwritten(error))
    }

    pub async fn properties(&self, path: &DavPath) -> FsResult<Vec<Property>> {
        let listed = self.noted.lock().get(&text(path)?).cloned();
        if let Some(listed) = listed {
            return Ok(listed);
        }
        Ok(self.see(path).await?.version().map(properties).unwrap_or_default())
    }
}
