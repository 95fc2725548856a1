//! The types of subjects, and the conversion of a problem to and from its kind and subject.

use std::fmt;

use kepler_types::node_id::NodeId;

/// What has a problem.
pub(super) trait Subject: fmt::Display + Sized {
    fn parse(text: &str) -> Option<Self>;

    /// The member that the API names.
    fn node(&self) -> Option<NodeId>;
}

impl Subject for NodeId {
    fn parse(text: &str) -> Option<Self> {
        text.parse().ok()
    }

    fn node(&self) -> Option<NodeId> {
        Some(*self)
    }
}

/// The name of something that belongs to no member, such as a backup.
impl Subject for String {
    fn parse(text: &str) -> Option<Self> {
        Some(text.to_owned())
    }

    fn node(&self) -> Option<NodeId> {
        None
    }
}

/// A disk, a task or a command of one member, such as `nas:/mnt/usb`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberPart {
    pub node: NodeId,
    pub name: String,
}

impl MemberPart {
    pub fn new(node: NodeId, name: &str) -> Self {
        Self { node, name: name.to_owned() }
    }
}

impl fmt::Display for MemberPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.node, self.name)
    }
}

impl Subject for MemberPart {
    fn parse(text: &str) -> Option<Self> {
        let (node, name) = text.split_once(':')?;
        Some(Self::new(node.parse().ok()?, name))
    }

    fn node(&self) -> Option<NodeId> {
        Some(self.node)
    }
}

/// The two members of a link, in the order of their names, such as `attic:nas`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkEnds(pub NodeId, pub NodeId);

impl fmt::Display for LinkEnds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.0, self.1)
    }
}

impl Subject for LinkEnds {
    fn parse(text: &str) -> Option<Self> {
        let (one, other) = text.split_once(':')?;
        Some(Self(one.parse().ok()?, other.parse().ok()?))
    }

    fn node(&self) -> Option<NodeId> {
        Some(self.0)
    }
}

/// Declares `enum Problem` and both conversions from one table, so that they cannot disagree.
macro_rules! problems {
    ($($variant:ident $(($name:ident: $subject:ty))? = $kind:ident $($fixed:literal)?;)+) => {
        /// The identity of a problem. [`ProblemKind`] describes the kinds.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Problem {
            $($variant $(($subject))?,)+
        }

        impl Problem {
            /// Its kind and subject.
            pub fn id(&self) -> kepler_api::ProblemId {
                let (kind, subject): (_, &[&dyn std::fmt::Display]) = match self {
                    $(Self::$variant $(($name))? => (ProblemKind::$kind, &[$($name)? $(&$fixed)?]),)+
                };
                kepler_api::ProblemId { kind, subject: subject.iter().map(ToString::to_string).collect() }
            }

            /// The problem with this kind and subject; `None` for one of a later release.
            pub fn parse(id: &kepler_api::ProblemId) -> Option<Self> {
                let of_kind = Self::VARIANTS.iter().filter(|(kind, _)| *kind == id.kind);
                of_kind.filter_map(|(_, with)| with(&id.subject)).find(|problem| problem.id() == *id)
            }

            fn node(&self) -> Option<NodeId> {
                match self {
                    $(Self::$variant $(($name))? => None $(.or(identity::Subject::node($name)))?,)+
                }
            }

            /// Each variant's kind, and a function that makes it from the text of a subject.
            const VARIANTS: &[(ProblemKind, fn(&str) -> Option<Self>)] = &[
                $((ProblemKind::$kind, |_text| Some(Self::$variant $((<$subject as identity::Subject>::parse(_text)?))?)),)+
            ];
        }
    };
}

pub(super) use problems;
