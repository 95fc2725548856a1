//! Homes and shared folders: which users belong to a folder, whatever it is called.
//!
//! A [`SharedFolder`] is bound to the identity of its folder's marker, as a share link is. It ends with that marker, so a later
//! folder of the same name inherits nothing. A folder job binds it to the new marker before it moves the first file.
//!
//! | module | decides |
//! | --- | --- |
//! | `folder` | the record, and how it changes |
//! | [`person`] | what a user may do now |
//! | [`history_access`] | which past versions a caller sees, and which are in its trash |

mod folder;
pub mod history_access;
pub mod person;

pub use self::folder::{NameSpan, Participant, SharedFolder};
