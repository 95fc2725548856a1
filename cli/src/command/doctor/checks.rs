//! The checks of `kepler doctor`: pure functions from a [`Survey`] to findings.

use std::collections::BTreeMap;

use kepler_protocol::api::{
    HealthStatus, HostFindingKind, HostStatus, MIN_OPEN_FILES, MemberInfo, MissingDecoder, ProblemKind,
    Status, describe_disk,
};
use kepler_protocol::node_id::NodeId;
use kepler_terminal::output::{list, size};

use super::findings::{Check, Finding, Severity, finding};
use super::isolation;
use super::machine::Machine;
use super::survey::{Answer, Member, Report, Survey, is_public};

const DAY_MS: u64 = 86_400_000;
/// A certificate with fewer days left is reported. Automatic renewal normally happens well before.
const CERTIFICATE_DAYS: u64 = 14;
/// How far this machine's clock may differ from every node's. S3 signatures fail at 15 minutes.
const LOCAL_CLOCK_MS: u64 = 5 * 60_000;

/// Runs every check.
pub fn run(survey: &Survey, machine: Option<&Machine>) -> Vec<Check> {
    let checks = [
        ("ports", ports(survey).into_iter().chain(local_name(survey, machine)).collect()),
        ("peers", isolation::cause(survey, machine).map_or_else(|| peers(survey), |cause| vec![cause])),
        ("clocks", clocks(survey)),
        ("file-system", file_systems(survey)),
        ("disks", disks(survey)),
        ("limits", limits(survey)),
        ("free-space", free_space(survey)),
        ("certificates", certificates(survey)),
        ("tokens", tokens(survey)),
        ("versions", versions(survey)),
        ("zones", zones(survey)),
        ("redundancy", redundancy(survey)),
        ("thumbnails", thumbnails(survey)),
    ];
    let mut checks: Vec<Check> =
        checks.into_iter().map(|(name, findings)| Check::new(name, findings)).collect();
    let is_new = |found: &Finding| {
        checks.iter().flat_map(|check| &check.findings).all(|other| other.problem != found.problem)
    };
    // The worst problem always stays, because it gives the check its status.
    let mut problems = health(survey).into_iter();
    let problems = problems.next().into_iter().chain(problems.filter(is_new)).collect();
    checks.push(Check::new("health", problems));
    checks
}

/// The members that answer the node that was asked.
fn running(survey: &Survey) -> impl Iterator<Item = &Member> {
    let answers = |id| survey.health.nodes.iter().any(|node| node.node == id && node.answered);
    survey.members.iter().filter(move |member| answers(member.info.id))
}

fn reports(survey: &Survey) -> impl Iterator<Item = (NodeId, &Report)> {
    survey.members.iter().filter_map(|member| match &member.answer {
        Answer::Report(report) => Some((member.info.id, &**report)),
        _ => None,
    })
}

fn hosts(survey: &Survey) -> impl Iterator<Item = (NodeId, &HostStatus)> {
    survey.health.nodes.iter().filter_map(|node| Some((node.node, node.host.as_ref()?)))
}

/// What the cluster has found out by itself.
fn reported(survey: &Survey, kind: HostFindingKind, severity: Severity) -> Vec<Finding> {
    let found = survey.health.host_findings.iter().filter(|found| found.kind == kind);
    found.map(|found| finding(severity, &found.nodes, found.problem.clone(), &found.fix)).collect()
}

/// A node that has heard from no member. Only members can probe a gossip port, so this is the one sign of a closed one.
fn unanswered_seeds(survey: &Survey) -> Option<Finding> {
    let [Member { info, .. }] = &survey.members[..] else { return None };
    let problem = format!("no seed has answered {} by UDP", info.id);
    let fix = "if it was a member before, check that the disk of its data directory is mounted. Otherwise check its SEEDS, \
               open GOSSIP_PORT (UDP) on the seeds, and check that they share one CLUSTER_KEY";
    (info.status == Status::Joining).then(|| finding(Severity::Problem, &[info.id], problem, fix))
}

/// A firewall may keep this machine out on purpose, so closed TCP ports are notes. [`peers`] checks what the members need.
fn ports(survey: &Survey) -> Vec<Finding> {
    let mut findings = Vec::from_iter(unanswered_seeds(survey));
    for Member { info, closed_ports, answer, .. } in running(survey) {
        let id = info.id;
        let addr = &info.addr;
        for (setting, port) in closed_ports {
            let problem =
                format!("{setting} of {id} ({addr}, TCP {port}) cannot be reached from this machine");
            let fix = if *setting == "HTTP_PORT" && is_public(info) {
                "members do not need this port: keep it closed to the internet unless it speaks https"
                    .to_owned()
            } else {
                format!("unless that is intended, open TCP {port} on {id} and check its ADVERTISE_ADDR")
            };
            findings.push(finding(Severity::Note, &[id], problem, fix));
        }
        if let Answer::None(why) = answer {
            let problem = format!("the free space and peer connections of {id} were not checked: {why}");
            findings.push(finding(
                Severity::Note,
                &[id],
                problem,
                format!("run `kepler doctor` on the machine of {id}"),
            ));
        }
    }
    findings
}

/// A computer without a node may be outside the home's network, so it gets only a note.
fn local_name(survey: &Survey, machine: Option<&Machine>) -> Option<Finding> {
    let name = survey.unanswered_name.as_ref()?;
    let severity = if machine.is_some() { Severity::Warning } else { Severity::Note };
    let problem = format!("no machine answers for {name} in this network");
    let fix = "open UDP 5353 on every machine at home, and check that the network passes multicast";
    Some(finding(severity, &[], problem, fix))
}

fn peers(survey: &Survey) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut tcp = Vec::new();
    let mut udp = Vec::new();
    let is_silent = |member: &Member| {
        matches!(member.answer, Answer::None(_))
            && !running(survey).any(|other| other.info.id == member.info.id)
    };
    let silent = survey.members.iter().filter(|member| is_silent(member));
    let silent_relays: Vec<NodeId> =
        silent.filter(|member| is_public(&member.info)).map(|member| member.info.id).collect();
    // A silent relay comes first, because it explains the silence of others.
    let mut members: Vec<&Member> = survey.members.iter().filter(|member| !member.is_excused()).collect();
    members.sort_by_key(|member| !silent_relays.contains(&member.info.id));
    for member in members {
        let info = &member.info;
        let id = member.info.id;
        if is_silent(member) {
            let fix = revival(info, &silent_relays);
            findings.push(finding(Severity::Problem, &[id], format!("{id} does not answer"), fix));
            continue;
        }
        for (from, Report { health, cluster, .. }) in reports(survey) {
            if health.nodes.iter().any(|node| node.node == id && !node.answered) {
                tcp.push((from, id));
            }
            if cluster
                .members
                .iter()
                .any(|seen| seen.id == id && matches!(seen.status, Status::Suspect | Status::Dead))
            {
                udp.push((from, id));
            }
        }
    }
    for Member { info, .. } in &survey.members {
        for (protocol, port, failures) in [("TCP", info.transfer_port, &tcp), ("UDP", info.gossip_port, &udp)]
        {
            let cut_off = witnesses(failures, info.id);
            if !cut_off.is_empty() {
                let problem = format!("{} cannot reach {} by {protocol}", list(&cut_off), info.id);
                let fix = format!(
                    "open {protocol} {port} on {} to all members, and check that they share one CLUSTER_KEY",
                    info.addr
                );
                findings.push(finding(Severity::Problem, &[info.id], problem, fix));
            }
        }
    }
    findings
}

/// How to get a silent member back. `silent_relays` are the silent members that have a public address.
fn revival(member: &MemberInfo, silent_relays: &[NodeId]) -> String {
    let start = "switch its machine on, and run `kepler doctor` there";
    if !silent_relays.is_empty() && !is_public(member) {
        format!(
            "start {} first: behind a NAT, {} may be running and only lack its relay",
            list(silent_relays),
            member.id
        )
    } else if member.relays.is_empty() {
        let udp = member.gossip_port;
        let tcp = member.transfer_port;
        let addr = &member.addr;
        format!("{start}; if it is running, open UDP {udp} and TCP {tcp} on {addr}")
    } else {
        format!("{start}; if it is running, check its connection to {}", list(&member.relays))
    }
}

/// The members whose failure to reach `id` points at `id`. `failures` are pairs of a member and one that it cannot reach.
///
/// A member behind a blocked port reaches nobody either, so its word does not count against a member that is easier to reach.
fn witnesses(failures: &[(NodeId, NodeId)], id: NodeId) -> Vec<NodeId> {
    let against =
        |target: NodeId| failures.iter().filter(move |(_, to)| *to == target).map(|(from, _)| *from);
    against(id).filter(|from| against(*from).count() <= against(id).count()).collect()
}

fn clocks(survey: &Survey) -> Vec<Finding> {
    let mut findings = reported(survey, HostFindingKind::Clock, Severity::Problem);
    let nearest = hosts(survey).map(|(_, host)| host.clock.0.abs_diff(survey.now.0)).min();
    if let Some(difference) = nearest.filter(|difference| *difference > LOCAL_CLOCK_MS) {
        let problem = format!(
            "this machine's clock differs from every node's by {} minutes or more",
            difference / 60_000
        );
        findings.push(finding(
            Severity::Warning,
            &[],
            problem,
            "run `timedatectl set-ntp true` wherever the time is wrong",
        ));
    }
    findings
}

fn file_systems(survey: &Survey) -> Vec<Finding> {
    let unsupported = hosts(survey).filter_map(|(id, host)| {
        let problem = format!("the data directory of {id} is on {}", host.file_system);
        Some(finding(Severity::Warning, &[id], problem, host.file_system_warning.as_ref()?))
    });
    unsupported.collect()
}

/// The note of a check whose facts a node hides from the key.
fn hidden(survey: &Survey, subject: &str) -> Option<Finding> {
    let problem = format!("{subject} was not checked, because this key may not read everything");
    let fix = "run `kepler doctor` with the API token, or with an admin's key";
    (!survey.shows_usage).then(|| finding(Severity::Note, &[], problem, fix))
}

fn disks(survey: &Survey) -> Vec<Finding> {
    let mut findings = Vec::from_iter(hidden(survey, "the state of the disks"));
    for member in survey.members.iter().filter(|member| member.has_hung_disk()) {
        let id = member.info.id;
        let problem = format!("the disk of {id} does not answer");
        findings.push(finding(Severity::Problem, &[id], problem, format!("restart or unplug {id}")));
    }
    for (id, disk) in
        survey.health.nodes.iter().flat_map(|node| node.disks.iter().map(move |disk| (node.node, disk)))
    {
        if let Some((problem, fix)) = describe_disk(id, disk) {
            let severity = if disk.state.is_fault() { Severity::Problem } else { Severity::Note };
            findings.push(finding(severity, &[id], problem, fix));
        }
        if let Some(warning) = &disk.warning {
            let problem = format!("{} of {id} is a poor place for chunks", disk.path);
            findings.push(finding(Severity::Warning, &[id], problem, warning));
        }
    }
    findings
}

fn limits(survey: &Survey) -> Vec<Finding> {
    let low = hosts(survey).filter(|(_, host)| host.open_files_limit < MIN_OPEN_FILES);
    low.map(|(id, host)| {
        let problem = format!("{id} may open only {} files and sockets", host.open_files_limit);
        let fix = format!("raise the hard limit to at least {MIN_OPEN_FILES}: LimitNOFILE= in its unit, or `docker run --ulimit nofile=`");
        finding(Severity::Warning, &[id], problem, fix)
    })
    .collect()
}

/// The decoders are optional, so a missing one is only a note.
fn thumbnails(survey: &Survey) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (id, host) in hosts(survey) {
        for missing in host.missing_decoders.iter().flatten() {
            let MissingDecoder { kinds, cause, fix } = missing;
            findings.push(if is_rendered_elsewhere(survey, kinds) {
                let problem = format!("{id} gets thumbnails of {kinds} from another machine: {cause}");
                finding(Severity::Note, &[id], problem, format!("to make them on {id} too, {fix}"))
            } else {
                finding(Severity::Note, &[id], format!("{id} makes no thumbnails of {kinds}: {cause}"), fix)
            });
        }
    }
    findings
}

/// Whether a running member renders all these kinds of files for the others.
fn is_rendered_elsewhere(survey: &Survey, kinds: &str) -> bool {
    // A member without a sandbox lists all kinds in one entry.
    let overlaps = |other: &MissingDecoder| other.kinds.contains(kinds) || kinds.contains(&other.kinds);
    let mut missing_by_member = hosts(survey).filter_map(|(_, host)| host.missing_decoders.as_ref());
    missing_by_member.any(|missing| !missing.iter().any(overlaps))
}

fn free_space(survey: &Survey) -> Vec<Finding> {
    const FIX: &str = "add a disk or a node, check its CAPACITY and MIN_FREE_MB, or delete files with `kepler rm --purge`, \
                       which frees their space after GC_GRACE_SECS";
    let low = survey.health.nodes.iter().filter_map(|node| {
        let id = node.node;
        if let Some(left) = node.room_left {
            return Some(finding(
                Severity::Problem,
                &[id],
                format!("{id} is full: {} left", size(left)),
                FIX,
            ));
        }
        let storage = &reports(survey).find(|(from, _)| *from == id)?.1.status.storage;
        // With a capacity, `free` may already be what is left of that, and the reserve does not apply to it.
        let left = if storage.capacity.is_some() {
            storage.free
        } else {
            storage.free.saturating_sub(storage.reserve)
        };
        let problem = format!("{id} is over 90% full: {} left", size(left));
        (left < storage.bytes / 9).then(|| finding(Severity::Warning, &[id], problem, FIX))
    });
    low.chain(hidden(survey, "the remaining space")).collect()
}

fn certificates(survey: &Survey) -> Vec<Finding> {
    const FIX: &str = "renew it; a node reloads TLS_CERT_FILE and TLS_KEY_FILE when they change";
    let expiring = survey.certificates.iter().filter_map(|(url, expires)| {
        let (severity, when) = match expires.0.checked_sub(survey.now.0).map(|left| left / DAY_MS) {
            None => (Severity::Problem, format!("expired at {expires}")),
            Some(..CERTIFICATE_DAYS) => (Severity::Warning, format!("expires at {expires}")),
            Some(_) => return None,
        };
        Some(finding(severity, &[], format!("the certificate of {url} {when}"), FIX))
    });
    let https = match &survey.https {
        Ok(https) => https,
        Err(why) => return expiring.chain([unchecked("automatic https", why)]).collect(),
    };
    let failed = https.problem.as_ref().map(|problem| {
        let problem = format!("the last order of a certificate failed: {problem}");
        finding(
            Severity::Warning,
            &[],
            problem,
            "remove the cause, and run `kepler https enable NAME` again, or `kepler https renew`",
        )
    });
    expiring.chain(failed).collect()
}

fn tokens(survey: &Survey) -> Vec<Finding> {
    let mut findings = reported(survey, HostFindingKind::ApiTokens, Severity::Problem);
    let refusing = survey.members.iter().filter(|member| matches!(member.answer, Answer::Unauthorized));
    let refusing: Vec<NodeId> = refusing.map(|member| member.info.id).collect();
    if findings.is_empty() && !refusing.is_empty() {
        let problem = format!("your token is refused by {} but accepted by the node asked", list(&refusing));
        findings.push(finding(Severity::Problem, &refusing, problem, "give every node the same API token"));
    }
    findings
}

fn versions(survey: &Survey) -> Vec<Finding> {
    let too_old: Vec<NodeId> =
        survey.members.iter().filter(|member| member.is_too_old()).map(|member| member.info.id).collect();
    if !too_old.is_empty() {
        let problem = format!("the release on {} is too old to work with the others", list(&too_old));
        return vec![finding(Severity::Problem, &too_old, problem, "upgrade KeplerFS there")];
    }
    let mut versions: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
    for Member { info, .. } in &survey.members {
        versions.entry(&info.version).or_default().push(info.id);
    }
    if versions.len() < 2 {
        return versions.iter().filter_map(|(version, nodes)| other_release(version, nodes)).collect();
    }
    let each: Vec<String> =
        versions.iter().map(|(version, nodes)| format!("{version} on {}", list(nodes))).collect();
    let problem = format!("members run different versions: {}", each.join("; "));
    let fix = "upgrade the older nodes one at a time, and wait for `kepler health --watch` after each";
    vec![finding(Severity::Warning, &versions.into_values().flatten().collect::<Vec<_>>(), problem, fix)]
}

/// A node whose program was replaced runs the old release until it is restarted.
fn other_release(version: &str, nodes: &[NodeId]) -> Option<Finding> {
    let own = env!("CARGO_PKG_VERSION");
    let release = version.split_once('+').map_or(version, |(release, _commit)| release);
    let problem = format!("the cluster runs {release}, and this `kepler` is {own}");
    let fix = "upgrade the older one; after replacing a node's program, run `kepler stop` and `kepler start`";
    (release != own).then(|| finding(Severity::Note, nodes, problem, fix))
}

fn zones(survey: &Survey) -> Vec<Finding> {
    reported(survey, HostFindingKind::SharedMachine, Severity::Warning)
}

/// The best advice that health does not give already.
fn redundancy(survey: &Survey) -> Vec<Finding> {
    let advice = match &survey.advice {
        Ok(advice) => advice,
        Err(why) => return vec![unchecked("the redundancy", why)],
    };
    let remedies = || survey.health.problems.iter().filter_map(|problem| problem.remedy.as_ref());
    let new = advice.iter().find(|advice| !remedies().any(|remedy| remedy.contains(&advice.command)));
    Vec::from_iter(new.map(|advice| finding(Severity::Note, &[], advice.reason.clone(), &advice.text)))
}

fn unchecked(what: &str, why: &str) -> Finding {
    finding(Severity::Note, &[], format!("{what} could not be checked: {why}"), "run `kepler doctor` again")
}

fn health(survey: &Survey) -> Vec<Finding> {
    const SEE_HEALTH: &str = "run `kepler health` for all reasons";
    let severity = |status| match status {
        HealthStatus::Ok => Severity::Note,
        HealthStatus::Degraded => Severity::Warning,
        HealthStatus::AtRisk | HealthStatus::Unavailable => Severity::Problem,
    };
    let health = &survey.health;
    let shown = health.problems.iter().filter(|problem| kepler_health::needs_attention(problem));
    let has_moved = isolation::changed_address(survey).is_some();
    let findings = shown.map(|problem| {
        let fix = if has_moved && problem.kind == ProblemKind::NO_MAJORITY {
            "the other machines probably run at new addresses: see the check `peers`"
        } else {
            problem.remedy.as_deref().unwrap_or(SEE_HEALTH)
        };
        finding(severity(problem.severity), problem.node.as_slice(), problem.text.clone(), fix)
    });
    findings.collect()
}

#[cfg(test)]
mod tests {
    use kepler_protocol::api::{Health, NodeHealth};
    use kepler_protocol::time::UnixMillis;

    use super::*;

    const NOW: u64 = 1_800_000_000_000;

    fn asked() -> NodeId {
        "node-a".parse().expect("an id")
    }

    /// The checks that are not ok after `change` is made to a sound machine.
    fn failed(
        change: impl FnOnce(&mut HostStatus, &mut Vec<(String, UnixMillis)>),
    ) -> Vec<(&'static str, Severity)> {
        let mut host =
            HostStatus { clock: UnixMillis(NOW), open_files_limit: MIN_OPEN_FILES, ..HostStatus::default() };
        let mut certificates = Vec::new();
        change(&mut host, &mut certificates);
        let node = NodeHealth { host: Some(host), ..NodeHealth::idle("node-a".parse().expect("an id")) };
        let health = Health { nodes: vec![node], ..Health::default() };
        let checks = run(
            &Survey {
                https: Ok(Default::default()),
                shows_usage: true,
                moved_from: None,
                settings_source: None,
                unanswered_name: None,
                advice: Ok(Vec::new()),
                now: UnixMillis(NOW),
                health,
                members: Vec::new(),
                certificates,
                asked: asked(),
            },
            None,
        );
        checks
            .iter()
            .filter(|check| check.status != Severity::Ok)
            .map(|check| (check.name, check.status))
            .collect()
    }

    #[test]
    fn each_fault_of_a_machine_fails_its_own_check() {
        assert_eq!(failed(|_, _| {}), []);
        assert_eq!(failed(|host, _| host.open_files_limit -= 1), [("limits", Severity::Warning)]);
        assert_eq!(failed(|host, _| host.clock.0 += DAY_MS), [("clocks", Severity::Warning)]);
        let warned = failed(|host, _| host.file_system_warning = Some("move it".to_owned()));
        assert_eq!(warned, [("file-system", Severity::Warning)]);
    }

    #[test]
    fn a_node_that_no_seed_answers_fails_the_ports_check() {
        let ports_of = |status| {
            let info = serde_json::json!({
                "id": "a", "status": status, "incarnation": 0, "addr": "192.0.2.1", "gossip_port": 4000, "transfer_port": 5000,
                "http_port": 3000, "capacity": 1, "used": 0, "version": "0.6.0", "share": 0.0,
            });
            let info = serde_json::from_value(info).expect("a member");
            let members =
                vec![Member { info, closed_ports: Vec::new(), answer: Answer::Unauthorized, reach: None }];
            let (now, health) = (UnixMillis(NOW), Health::default());
            ports(&Survey {
                https: Ok(Default::default()),
                shows_usage: true,
                moved_from: None,
                settings_source: None,
                unanswered_name: None,
                advice: Ok(Vec::new()),
                now,
                health,
                members,
                certificates: Vec::new(),
                asked: asked(),
            })
            .len()
        };
        assert_eq!([ports_of("joining"), ports_of("alive")], [1, 0]);
    }

    #[test]
    fn a_cluster_of_another_release_gets_a_note() {
        let severity = |version| other_release(version, &[]).map(|found| found.severity);
        assert_eq!(severity("99.0.0+b94c146"), Some(Severity::Note));
        assert_eq!(severity(concat!(env!("CARGO_PKG_VERSION"), "+1234567")), None);
    }

    #[test]
    fn a_blocked_port_is_blamed_on_its_own_member() {
        let [a, b, c] = ["a", "b", "c"].map(|id| id.parse::<NodeId>().expect("an id"));
        let blamed = |failures: &[_]| [a, b, c].map(|id| witnesses(failures, id));
        assert_eq!(blamed(&[(a, c), (b, c), (c, a), (c, b)]), [vec![], vec![], vec![a, b]]);
        assert_eq!(
            blamed(&[(a, b), (b, a)]),
            [vec![b], vec![a], vec![]],
            "either end of one link may be at fault"
        );
    }

    #[test]
    fn a_certificate_is_reported_two_weeks_before_it_expires() {
        let expiring =
            |at| failed(|_, certificates| certificates.push(("https://a".to_owned(), UnixMillis(at))));
        assert_eq!(expiring(NOW + 14 * DAY_MS), []);
        assert_eq!(expiring(NOW + 14 * DAY_MS - 1), [("certificates", Severity::Warning)]);
        assert_eq!(expiring(NOW - 1), [("certificates", Severity::Problem)]);
    }

    #[test]
    fn a_check_whose_request_failed_is_not_ok() {
        let survey = Survey {
            https: Err("502".to_owned()),
            shows_usage: true,
            moved_from: None,
            settings_source: None,
            unanswered_name: None,
            advice: Err("502".to_owned()),
            now: UnixMillis(NOW),
            health: Health::default(),
            members: Vec::new(),
            certificates: Vec::new(),
            asked: asked(),
        };
        let noted = run(&survey, None).into_iter().filter(|check| check.status == Severity::Note);
        assert_eq!(Vec::from_iter(noted.map(|check| check.name)), ["certificates", "redundancy"]);
    }
}
