//! What the library asks of a file system.

use dav_server::davpath::DavPath;
use dav_server::fs::{
    DavDirEntry, DavFile, DavFileSystem, DavMetaData, DavProp, FsError, FsFuture, FsResult, FsStream,
    OpenOptions, ReadDirMeta,
};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use kepler_api::Durability;
use kepler_catalog::command::Precondition;
use kepler_records::lock::{Scope, is_within};
use kepler_records::rename::Rename;
use kepler_service::{ContentPiece, Source, WriteError, WriteRequest};
use kepler_types::access::Right;
use kepler_types::attributes::Attributes;
use kepler_types::name::Name;
use warp::http::StatusCode;

use crate::entry::Property;
use crate::file::{FileReader, FileWriter};
use crate::tree::{StoreItem, Tree, folder, parsed, text};
use crate::{mtime, xml_body};

impl DavFileSystem for Tree {
    fn open<'a>(&'a self, path: &'a DavPath, options: OpenOptions) -> FsFuture<'a, Box<dyn DavFile>> {
        async move {
            let text = text(path)?;
            let name = parsed(&text)?;
            if !options.write {
                let file =
                    self.services.open(&name, None).await.map_err(|error| self.trouble.unread(error))?;
                self.note_read(file.consistency);
                return Ok(Box::new(FileReader::new(file)) as Box<dyn DavFile>);
            }
            if path.is_collection() {
                return Err(FsError::Forbidden);
            }
            let base = match self.find(&text, false).await {
                Ok(StoreItem::File(version)) => Some(version),
                Ok(StoreItem::Folder(_)) => return Err(FsError::Forbidden),
                Err(FsError::NotFound) => None,
                Err(error) => return Err(error),
            };
            match &base {
                Some(_) if options.create_new => return Err(FsError::Exists),
                None if !options.create => return Err(FsError::NotFound),
                None => self.demand_parent(&text).await?,
                Some(_) => {}
            }
            let is_new = base.is_none();
            let mut file = FileWriter::new(self.clone(), name, base, &options);
            if is_new && !options.truncate && options.size.is_none() {
                // Whoever locks what is not there gets an empty file, and writes nothing to it.
                match file.flush().await {
                    // Somebody was faster: then that is locked.
                    Ok(()) | Err(FsError::Exists) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(Box::new(file) as Box<dyn DavFile>)
        }
        .boxed()
    }

    fn read_dir<'a>(
        &'a self,
        path: &'a DavPath,
        _: ReadDirMeta,
    ) -> FsFuture<'a, FsStream<Box<dyn DavDirEntry>>> {
        async move {
            let entries = self.entries(&text(path)?).map_ok(|entry| Box::new(entry) as Box<dyn DavDirEntry>);
            Ok(entries.boxed() as FsStream<Box<dyn DavDirEntry>>)
        }
        .boxed()
    }

    fn metadata<'a>(&'a self, path: &'a DavPath) -> FsFuture<'a, Box<dyn DavMetaData>> {
        async move { Ok(Box::new(self.see(path).await?.metadata()) as Box<dyn DavMetaData>) }.boxed()
    }

    fn create_dir<'a>(&'a self, path: &'a DavPath) -> FsFuture<'a, ()> {
        async move {
            let text = text(path)?;
            let found = match self.caller.may(Right::Write, &folder(&text)?) {
                true => self.find_stored(&text, true).await,
                false => self.find(&text, true).await,
            };
            match found {
                Ok(_) => return Err(FsError::Exists),
                Err(FsError::NotFound) => {}
                Err(error) => return Err(error),
            }
            self.demand_parent(&text).await?;
            let made = self.services.make_folder(folder(&text)?, Attributes::default(), Precondition::Absent);
            match made.await {
                // Somebody else made it just now.
                Err(WriteError::PreconditionFailed { .. }) => Err(FsError::Exists),
                made => made.map(drop).map_err(|error| self.trouble.unwritten(error)),
            }
        }
        .boxed()
    }

    /// What was in it is deleted by now.
    fn remove_dir<'a>(&'a self, path: &'a DavPath) -> FsFuture<'a, ()> {
        self.remove(text(path).and_then(|text| folder(&text)))
    }

    fn remove_file<'a>(&'a self, path: &'a DavPath) -> FsFuture<'a, ()> {
        self.remove(text(path).and_then(|text| parsed(&text)))
    }

    fn rename<'a>(&'a self, from: &'a DavPath, to: &'a DavPath) -> FsFuture<'a, ()> {
        async move {
            let wants_folder = from.is_collection();
            let from = text(from)?;
            let to = text(to)?;
            let StoreItem::File(version) = self.find(&from, wants_folder).await? else {
                return self.move_folder(&from, &to).await;
            };
            let from = parsed(&from)?;
            let to = parsed(&to)?;
            self.inherit_mode(version, &to).await?;
            let rename = Rename { precondition: self.of_new_place(), ..Rename::new(from, to) };
            let moved = self.services.rename(rename).await;
            moved.map(drop).map_err(|error| self.trouble.unwritten(error))
        }
        .boxed()
    }

    fn copy<'a>(&'a self, from: &'a DavPath, to: &'a DavPath) -> FsFuture<'a, ()> {
        async move {
            self.demand_unlocked(&text(to)?, Scope::Entry).await?;
            let request = WriteRequest {
                name: parsed(&text(to)?)?,
                pieces: vec![ContentPiece::Whole(Source::Name(parsed(&text(from)?)?, None))],
                description: None,
                precondition: self.of_new_place(),
                durability: Durability::Quorum,
                sums: None,
            };
            self.services.write(request).await.map(drop).map_err(|error| self.trouble.unwritten(error))
        }
        .boxed()
    }

    fn have_props<'a>(&'a self, path: &'a DavPath) -> BoxFuture<'a, bool> {
        std::future::ready(text(path).is_ok_and(|text| !text.is_empty())).boxed()
    }

    fn patch_props<'a>(
        &'a self,
        path: &'a DavPath,
        patch: Vec<(bool, DavProp)>,
    ) -> FsFuture<'a, Vec<(StatusCode, DavProp)>> {
        async move {
            let text = text(path)?;
            let found = self.see(path).await?;
            let mut kept = found.properties();
            let mut done = Vec::with_capacity(patch.len());
            for (is_set, prop) in patch {
                if let Some(original) = mtime::unmask(&prop).filter(|_| self.mtime.is_some()) {
                    done.push((StatusCode::OK, original));
                    continue;
                }
                let prop = if is_set { prop } else { xml_body::unmask_removal(prop) };
                kept.retain(|property| !property.is(&prop));
                let DavProp { name, prefix, namespace, xml } = prop.clone();
                if is_set {
                    kept.push(Property { name, namespace, prefix, xml });
                }
                done.push((StatusCode::OK, DavProp { xml: None, ..prop }));
            }
            self.keep(found, &text, &kept).await?;
            Ok(done)
        }
        .boxed()
    }
}

impl Tree {
    fn remove(&self, name: FsResult<Name>) -> FsFuture<'_, ()> {
        async move {
            let name = name?;
            if self.replaced.as_ref().is_some_and(|place| is_within(name.as_str(), place)) {
                return Ok(());
            }
            self.demand_unlocked(name.as_str(), Scope::Entry).await?;
            match self.services.delete(&name, None, self.of_file(&name), Durability::Quorum).await {
                Err(WriteError::NotFound(_)) => Ok(()),
                done => done.map_err(|error| self.trouble.unwritten(error)),
            }
        }
        .boxed()
    }
}
