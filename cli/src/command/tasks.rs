//! `kepler tasks`: the background tasks of all members.

use anyhow::Result;
use kepler_protocol::api::endpoint::ListTasks;
use kepler_protocol::api::{TaskState, TaskStatus, Tasks};
use kepler_protocol::time::UnixMillis;
use kepler_requests::{Client, Failure};
use kepler_terminal::output::{Output, table, visible, word};

/// Lists the tasks.
///
/// # Errors
/// A request fails, or a task is failing or overdue.
pub async fn run(client: &Client, output: &Output) -> Result<()> {
    let tasks = client.call(ListTasks).send().await?;
    output.print(&tasks, text)?;
    if has_problem(&tasks) { Err(Failure::AlreadyReported(1).into()) } else { Ok(()) }
}

fn has_problem(tasks: &Tasks) -> bool {
    let mut all = tasks.nodes.iter().flat_map(|member| &member.tasks);
    all.any(|task| matches!(task.state, TaskState::Failing | TaskState::Overdue))
}

fn text(tasks: &Tasks) -> String {
    let rows = tasks.nodes.iter().flat_map(|member| {
        member.tasks.iter().map(|task| {
            [
                member.node.to_string(),
                visible(&task.name),
                word(&task.state),
                time(task.last_success),
                last_error(task),
            ]
        })
    });
    let mut lines = vec![table(["NODE", "TASK", "STATE", "LAST SUCCESS", "LAST ERROR"], rows)];
    for member in &tasks.nodes {
        if !member.answered {
            lines.push(format!("{} did not answer", member.node));
        }
    }
    lines.join("\n")
}

fn last_error(task: &TaskStatus) -> String {
    match &task.last_error {
        Some(error) => format!("{} {}", time(task.last_error_at), visible(error)),
        None => "-".to_owned(),
    }
}

fn time(time: Option<UnixMillis>) -> String {
    time.map_or_else(|| "-".to_owned(), |time| time.to_string())
}

#[cfg(test)]
mod tests {
    use kepler_protocol::api::NodeTasks;

    use super::*;

    fn with_state(state: TaskState) -> Tasks {
        let task = TaskStatus {
            name: "backups".to_owned(),
            state,
            last_error: Some("no room".to_owned()),
            last_error_at: Some(UnixMillis(0)),
            ..TaskStatus::default()
        };
        let member = |id: &str, answered, tasks| NodeTasks { node: id.parse().unwrap(), answered, tasks };
        Tasks { nodes: vec![member("a", true, vec![task]), member("b", false, vec![])] }
    }

    #[test]
    fn only_a_failing_or_overdue_task_is_a_problem() {
        let states = [TaskState::Ok, TaskState::Retrying, TaskState::Failing, TaskState::Overdue];
        assert_eq!(states.map(|state| has_problem(&with_state(state))), [false, false, true, true]);
    }

    #[test]
    fn the_table_has_the_last_error_and_names_the_silent_members() {
        let text = text(&with_state(TaskState::Failing));
        let lines: Vec<String> =
            text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(lines[1..], ["a backups failing - 1970-01-01T00:00:00.000Z no room", "b did not answer",]);
    }
}
