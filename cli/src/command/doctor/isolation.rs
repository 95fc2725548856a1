//! Explains why a node reaches no other member. One fault at its own end is likelier than one at each of the others.

use kepler_protocol::api::{MemberInfo, SettingsSource};
use kepler_terminal::output::list;

use super::findings::{Finding, Severity, finding};
use super::machine::Machine;
use super::survey::{Member, Reach, Survey, is_public};

/// The cause, if no other member answers the node that was asked, or none beyond the router that forwards its ports.
pub fn cause(survey: &Survey, machine: Option<&Machine>) -> Option<Finding> {
    let (own, others): (Vec<&Member>, Vec<&Member>) =
        survey.members.iter().partition(|member| member.info.id == survey.asked);
    let me = &own.first()?.info;
    let id = survey.asked;
    let answers = |member: &&Member| {
        member.is_excused()
            || survey.health.nodes.iter().any(|node| node.node == member.info.id && node.answered)
    };
    let (running, others): (Vec<&Member>, Vec<&Member>) = others.into_iter().partition(answers);
    let is_forwarded = machine.is_some_and(|machine| machine.is_forwarded);
    // A machine in another home can have this machine's private address.
    let is_at_home = |member: &&Member| {
        member.reach == Some(Reach::Open)
            && member.info.addr.parse().ok() != machine.and_then(|it| it.address)
    };
    if others.is_empty() || !running.iter().all(|member| is_forwarded && is_at_home(member)) {
        return None;
    }
    let here = |problem: String, fix: String| Some(finding(Severity::Problem, &[id], problem, fix));
    if let Some(machine) = machine.filter(|machine| machine.has_other_key) {
        let problem = format!("CLUSTER_KEY is not the key with which {id} last reached the other members");
        let file = &machine.settings_file;
        return here(
            problem,
            format!("copy it from another member into {file}, and run {}", machine.restart_commands),
        );
    }
    if let Some(moved) = changed_address(survey) {
        return Some(moved);
    }
    // A cluster on one network needs no default route.
    let hubs: Vec<&Member> = others.iter().copied().filter(|member| is_public(&member.info)).collect();
    if machine.is_some_and(|machine| machine.address.is_none()) && (!hubs.is_empty() || is_public(me)) {
        return here(
            "this machine has no network".to_owned(),
            "check its cable or Wi-Fi, and its router".to_owned(),
        );
    }
    // A member behind a firewall has a public address too, and is closed in any case.
    if (is_public(me) || is_forwarded)
        && hubs.iter().all(|hub| is_forwarded && hub.reach != Some(Reach::Open))
    {
        let names = list(&others.iter().map(|member| member.info.id).collect::<Vec<_>>());
        let place = if running.is_empty() { "" } else { " outside this home" };
        let problem = format!("no member{place} reaches {id} at {}", host(me));
        return here(problem, format!("{}. If all that holds, start {names}", own_ports(me, machine)));
    }
    hubs.iter().max_by_key(|hub| hub.reach).and_then(|hub| unreachable_hub(hub))
}

/// The finding for a cluster in one home whose node has lost the others together with its address.
pub fn changed_address(survey: &Survey) -> Option<Finding> {
    let previous = survey.moved_from?;
    if survey.members.iter().any(|member| is_public(&member.info)) {
        return None;
    }
    let id = survey.asked;
    let problem = format!(
        "the address of {id} has changed from {previous}, as with a new router, and it has reached no member since"
    );
    let advice = SettingsSource::advice(survey.settings_source, &["MDNS=on"]);
    let fix = format!(
        "connect all machines to the same network, and turn MDNS on for each: on {id}, {advice}. If the network \
         blocks multicast, put another machine's new address into SEEDS, and restart this node"
    );
    Some(finding(Severity::Problem, &[id], problem, fix))
}

/// What must hold for others to reach this node.
fn own_ports(me: &MemberInfo, machine: Option<&Machine>) -> String {
    let ports = format!("TCP {} and UDP {}", me.transfer_port, me.gossip_port);
    match machine.filter(|machine| machine.is_forwarded).and_then(|machine| machine.address) {
        Some(address) => {
            format!(
                "check that the router forwards {ports} to {address}, and that {} is its public address. After a change, \
                 restart the router, which otherwise keeps sending UDP to the old address",
                host(me)
            )
        }
        None => format!("check that firewalls and routers let {ports} through to it"),
    }
}

/// Why a member with a public address does not answer.
fn unreachable_hub(Member { info, reach, .. }: &Member) -> Option<Finding> {
    let id = info.id;
    let host = host(info);
    let (problem, fix) = match (*reach)? {
        Reach::NoAddress => (
            format!("{host}, the name of {id}, does not resolve here"),
            "check this machine's internet connection and DNS, and that name's record".to_owned(),
        ),
        Reach::Closed => (
            format!(
                "{id} cannot be reached at {host}, TCP {}; members behind a NAT may be running and only lack its relay",
                info.transfer_port
            ),
            format!(
                "if this machine's internet connection works, run `kepler doctor` on the machine of {id}"
            ),
        ),
        Reach::Open => (
            format!("{id} accepts connections at {host}, but does not answer on UDP {}", info.gossip_port),
            format!(
                "forward and open UDP {} on the way to {id}, and check that both have one CLUSTER_KEY",
                info.gossip_port
            ),
        ),
    };
    Some(finding(Severity::Problem, &[id], problem, fix))
}

fn host(member: &MemberInfo) -> &str {
    member.host.as_ref().unwrap_or(&member.addr)
}
