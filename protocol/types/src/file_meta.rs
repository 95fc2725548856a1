//! File system metadata: a file's kind, permission bits and modification time.
//!
//! They are stored as the attributes `link`, `mode` and `mtime`. Where `mode` or `mtime` is missing, the user metadata of
//! common S3 clients is read in its place. That metadata is never rewritten, so S3 clients get back what they stored.
//!
//! ```
//! use kepler_types::attributes::Attributes;
//! use kepler_types::file_meta::FileMeta;
//!
//! let mut attributes = Attributes::default();
//! attributes.insert("mode", "600")?;
//! attributes.insert("meta.mtime", "1500000000")?;
//! let meta = FileMeta::of(&attributes);
//! assert_eq!(meta.mode, Some(0o600));
//! assert_eq!(meta.mtime.map(|time| time.to_string()).as_deref(), Some("2017-07-14T02:40:00Z"));
//! # Ok::<(), kepler_types::attributes::InvalidAttribute>(())
//! ```

pub mod pinned;
mod s3;
mod time;

pub use self::time::Time;
use crate::attributes::{Attributes, InvalidAttribute};
use crate::name::Name;
use crate::version::{Content, Version};

/// The attribute with the target of a symbolic link.
pub const LINK: &str = "link";

/// The attribute with the permission bits, in octal.
pub const MODE: &str = "mode";

/// The attribute with the modification time, in the format of RFC 3339.
pub const MTIME: &str = "mtime";

/// The bits of a mode that are read. Any writer can store a mode, so setuid, setgid and sticky are not among them.
const PERMISSIONS: u32 = 0o777;

/// The kind, mode and modification time of a file, folder or link.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileMeta {
    /// File, folder or link.
    pub kind: Kind,
    /// Its permission bits, at most `0o777`. A link has none.
    pub mode: Option<u32>,
    /// The modification time that its writer gave it.
    pub mtime: Option<Time>,
}

/// The type of a file system entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    /// A regular file.
    #[default]
    File,
    /// A folder.
    Folder,
    /// A symbolic link, with its target.
    Link(Vec<u8>),
}

impl FileMeta {
    /// Reads the attributes of a file or a link. A malformed value counts as missing.
    pub fn of(attributes: &Attributes) -> Self {
        let kind = attributes.get(LINK).map_or(Kind::File, |target| Kind::Link(target.to_vec()));
        Self::of_kind(kind, attributes)
    }

    /// Reads the attributes of something whose kind is known. A folder is known by the slash that ends its name.
    pub fn of_kind(kind: Kind, attributes: &Attributes) -> Self {
        let mode = match kind {
            Kind::Link(_) => None,
            Kind::File | Kind::Folder => text(attributes, MODE)
                .and_then(|mode| u32::from_str_radix(mode, 8).ok())
                .or_else(|| s3::mode(attributes)),
        };
        let mtime = text(attributes, MTIME).and_then(Time::parse).or_else(|| s3::mtime(attributes));
        Self { kind, mode: mode.map(|mode| mode & PERMISSIONS), mtime }
    }

    /// Reads the content that is stored under a name. Content with bytes is never a link, because a link would hide them.
    pub fn of_content(name: &Name, content: &Content) -> Self {
        if name.is_folder() {
            Self::of_kind(Kind::Folder, &content.attributes)
        } else if content.size > 0 {
            Self::of_kind(Kind::File, &content.attributes)
        } else {
            Self::of(&content.attributes)
        }
    }

    /// Reads a version. A tombstone has no mode and no time.
    pub fn of_version(version: &Version) -> Self {
        version.content.as_ref().map(|content| Self::of_content(&version.name, content)).unwrap_or_default()
    }

    /// The target, if this is a link.
    pub fn link(&self) -> Option<&[u8]> {
        match &self.kind {
            Kind::Link(target) => Some(target),
            Kind::File | Kind::Folder => None,
        }
    }

    /// The attributes that store this.
    ///
    /// # Errors
    /// The target of a link is too long.
    pub fn to_attributes(&self) -> Result<Attributes, InvalidAttribute> {
        let mut attributes = Attributes::default();
        self.write(&mut attributes)?;
        Ok(attributes)
    }

    /// Writes the attributes for the fields that are set, and leaves all others unchanged.
    ///
    /// # Errors
    /// The attributes have no room. They may then lack the value that did not fit.
    pub fn write(&self, attributes: &mut Attributes) -> Result<(), InvalidAttribute> {
        let values = [
            (LINK, self.link().map(<[u8]>::to_vec)),
            (MODE, self.mode.map(|mode| format!("{mode:o}").into_bytes())),
            (MTIME, self.mtime.map(|mtime| mtime.to_string().into_bytes())),
        ];
        for (key, value) in values {
            if let Some(value) = value {
                attributes.remove(key);
                attributes.insert(key, value)?;
            }
        }
        Ok(())
    }
}

/// When a version's file was modified: the time that its writer gave it, or else the time of the write.
pub fn modified(version: &Version) -> Time {
    FileMeta::of_version(version).mtime.unwrap_or_else(|| version.created_at.into())
}

fn text<'a>(attributes: &'a Attributes, key: &str) -> Option<&'a str> {
    str::from_utf8(attributes.get(key)?).ok()
}

#[cfg(test)]
mod tests;
