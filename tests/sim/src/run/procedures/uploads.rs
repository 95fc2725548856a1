//! Clients that complete and abort one multipart upload through several nodes at once.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_api::Durability;
use kepler_catalog::command::Precondition;
use kepler_records::multipart::{
    CompleteRequest, CompletedUpload, OpenUpload, UPLOAD_ATTRIBUTE, UploadId, UploadRecord, abort, clean_up,
    complete,
};
use kepler_records::procedure::Call;
use kepler_types::attributes::Attributes;
use kepler_types::name::Name;
use kepler_types::record::EncodedRecord;
use kepler_types::version::Version;

use super::Host;
use super::calls::Error;
use crate::invariants::Invariant;
use crate::process::Process;
use crate::run::Run;

/// What the clients of each upload were told.
#[derive(Default)]
pub(super) struct Observed(BTreeMap<UploadId, Answers>);

#[derive(Clone, Copy, Debug, Default)]
struct Answers {
    written: u32,
    /// Completions that succeeded, repeated ones included.
    completed: u32,
    aborted: u32,
    /// Requests that may take effect at any time.
    unanswered_aborts: u32,
    unanswered_completions: u32,
}

fn file_of(id: UploadId) -> Name {
    format!("uploaded/{id}").parse().expect("hex digits make a name")
}

impl<P: Process> Run<P> {
    pub(super) fn begin_upload(&mut self) {
        let id = UploadId(self.procedures.random.u128(..));
        let (name, attributes) = (file_of(id), Attributes::default());
        let upload = UploadRecord {
            name,
            content_type: None,
            attributes,
            chunk_size: 1,
            oversize: None,
            is_open_ended: false,
            receipt: None,
        };
        let record = Call::put(&id, &upload, Precondition::None).expect("it is small");
        let marker = Call::put(&id, &OpenUpload, Precondition::None).expect("it is small");
        let (encoded, precondition) = (EncodedRecord::default(), Precondition::None);
        let replaced = Call::Put { name: file_of(id), encoded, precondition };
        self.on_any_node(Duration::ZERO, move |run, host| {
            run.perform(host, replaced, move |run, replaced| {
                if replaced.is_err() {
                    return;
                }
                run.perform(host, record, move |run, _| {
                    run.perform(host, marker, move |run, opened| {
                        if opened.is_ok() {
                            run.add_part(host, id);
                        }
                        // Two clients race, and two retry later.
                        for millis in [5, 5, 8_000, 16_000].into_iter().filter(|_| opened.is_ok()) {
                            run.on_any_node(Duration::from_millis(millis), move |run, host| {
                                run.end_upload(host, id)
                            });
                        }
                    });
                });
            });
        });
    }

    /// Stores a part, and has some node clean up later.
    fn add_part(&mut self, host: Host, id: UploadId) {
        let part = Call::Put {
            name: id.part(1),
            encoded: EncodedRecord::default(),
            precondition: Precondition::None,
        };
        self.answers(id);
        self.perform(host, part, |_, _| {});
        self.on_any_node(Duration::from_secs(10), move |run, host| run.clean_up_upload(host, id));
    }

    fn clean_up_upload(&mut self, host: Host, id: UploadId) {
        self.drive(host, clean_up(id, false), move |run, parts| {
            for part in parts.unwrap_or_default() {
                let Answers { written, aborted, unanswered_aborts, unanswered_completions, .. } =
                    *run.answers(id);
                if written + aborted + unanswered_aborts + unanswered_completions == 0 {
                    run.violated(
                        Invariant::PartsEndWithUpload,
                        format!("upload {id} is open, and loses {part}"),
                    );
                }
                run.perform(host, Call::delete(part), |_, _| {});
            }
        });
    }

    /// Has the first node clean up after all uploads, as the sweep does.
    pub(super) fn clean_up_uploads(&mut self) {
        let host = Host { place: 0, run: self.world.nodes[0].run };
        for id in self.procedures.uploads.0.keys().copied().collect::<Vec<_>>() {
            self.clean_up_upload(host, id);
        }
    }

    fn end_upload(&mut self, host: Host, id: UploadId) {
        let before = *self.answers(id);
        if self.procedures.random.u8(..5) == 0 {
            self.answers(id).unanswered_aborts += 1;
            return self.drive(host, abort(id), move |run, result| {
                if result.is_ok() && before.completed > 0 {
                    run.violated(
                        Invariant::UploadEndsOnce,
                        format!("upload {id} was aborted after {before:?}"),
                    );
                }
                run.answers(id).aborted += u32::from(result.is_ok());
                run.answers(id).unanswered_aborts -= u32::from(!matches!(result, Err(Error::Call(_))));
            });
        }
        let (precondition, durability) = (Precondition::None, Durability::Quorum);
        let request = CompleteRequest { parts: Vec::new(), sums: None, precondition, durability };
        self.answers(id).unanswered_completions += 1;
        self.drive(host, complete(id, request), move |run, result| {
            if result.is_ok() && before.aborted > 0 {
                run.violated(
                    Invariant::UploadEndsOnce,
                    format!("upload {id} was completed after {before:?}"),
                );
            }
            let wrote = matches!(result, Ok(CompletedUpload { is_repeated: false, .. }));
            run.answers(id).completed += u32::from(result.is_ok());
            run.answers(id).unanswered_completions -= u32::from(!matches!(result, Err(Error::Call(_))));
            run.answers(id).written += u32::from(wrote);
            run.procedures.succeeded += u64::from(wrote);
        });
    }

    fn answers(&mut self, id: UploadId) -> &mut Answers {
        self.procedures.uploads.0.entry(id).or_default()
    }

    /// Checks the files that exist in the end.
    pub(super) fn judge_uploads(&mut self, files: &[Version]) {
        for (id, answers) in std::mem::take(&mut self.procedures.uploads.0) {
            if answers.written + answers.aborted > 1 {
                self.violated(
                    Invariant::UploadEndsOnce,
                    format!("upload {id} ended more than once: {answers:?}"),
                );
            }
            let is_new = |file: &&Version| {
                self.described(file)
                    .content
                    .is_some_and(|content| content.attributes.get(UPLOAD_ATTRIBUTE).is_some())
            };
            let (new, old): (Vec<&Version>, Vec<&Version>) =
                files.iter().filter(|file| file.name == file_of(id)).partition(is_new);
            let expected = usize::from(answers.completed > 0)
                ..=(answers.written + answers.unanswered_completions) as usize;
            if !expected.contains(&new.len()) || new.len() + old.len() == 0 {
                self.violated(
                    Invariant::UploadLeavesFile,
                    format!("upload {id} leaves {new:?} and {old:?} after {answers:?}"),
                );
            }
            let has = |name: Name| files.iter().any(|file| file.name == name);
            if has(id.part(1)) && !has(id.marker()) {
                self.violated(
                    Invariant::PartsEndWithUpload,
                    format!("upload {id} has ended, and keeps its part"),
                );
            }
        }
    }
}
