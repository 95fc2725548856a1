//! Planted bugs, which exist only in this crate's tests.

#[cfg(test)]
thread_local! {
    pub static PLANTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A write has no condition.
    Unconditional,
    /// A new listing is trusted like the feed.
    AbsenceIsDeletion,
    /// A receipt is trusted before the feed has shown its version.
    TrustsReceipt,
    /// A write is not recorded before it is sent.
    ForgetsSent,
    /// An unanswered write is remembered after its change was undone.
    KeepsSent,
    /// A download is not recorded before it is put in place.
    ForgetsFetched,
    /// A delete wins over a concurrent change.
    DeleteWins,
    /// A new listing discards the base.
    ForgetsBase,
    /// A file is read while a program is writing it.
    SendsOpenFiles,
    /// A folder that the store is still moving is synchronized file by file.
    IgnoresMoves,
    /// A save that was sent after its folder's move began stays under the old name.
    LeavesSavesBehind,
    /// A renamed folder is recognized only by its files.
    IgnoresFolderIds,
    /// A folder is moved file by file after its move was refused, or got no answer.
    SplitsFailedMove,
    /// A shared folder that has left the disk is deleted without a question.
    EndsSharing,
    /// A folder that has taken the name of a shared one is sent to its members.
    FillsReplacedFolder,
    /// A folder that the sync has made for a download counts as the user's.
    StoresOwnFolders,
    /// A file is deleted although its successor could not be sent.
    DeletesBeforeSuccessor,
    /// A local file is deleted before the downloads of its round.
    DeletesBeforeDownloads,
    /// A download that keeps failing holds the local deletes for ever.
    FailureHoldsDeletes,
    /// A first sync merges a local folder with the shared folder of its name.
    MergesNamesake,
    /// A delete waits for a new file that needs its room.
    DeletesMakeNoRoom,
    /// A file is deleted to make room, although an unsent file may be its successor.
    ReleasesPredecessor,
    /// A file where the user may not write is no failure.
    #[cfg(test)]
    SkipsUnsentFiles,
    /// New files wait until the move of another folder has ended.
    MoveHoldsSaves,
    /// Small and large transfers share a lane.
    OneLane,
    /// A question holds the whole folder.
    QuestionHoldsAll,
    /// A file's bytes are recorded while they are only in the page cache.
    #[cfg(test)]
    SkipsFlush,
    /// The copy of a state is trusted, although files may be missing.
    TrustsCopiedState,
    /// What a program writes to a file that a download has replaced stays in the trash.
    DropsLateWrites,
    /// The answer `keep` does not undo the deletes from before the question.
    KeepsOnlyHeldFiles,
    /// A sync takes the files of a nested sync for its own.
    EntersNestedFolder,
}

impl Bug {
    pub fn is_planted(self) -> bool {
        #[cfg(test)]
        return PLANTED.get() == Some(self);
        #[cfg(not(test))]
        false
    }
}
