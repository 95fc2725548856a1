//! Tables without lines.
//!
//! A pipe gets one line for each row. On a terminal, a table that is too wide first loses its empty and optional columns.
//! Then its widest columns move below their rows, as `label: value`. A last cell moves there only if it does not fit.

use comfy_table::{ContentArrangement, Table, presets};
use console::measure_text_width;

use crate::escaping::visible;
use crate::layout::{Layout, mark_literal};
use crate::screen::Stream;

/// The blanks between two columns.
const GAP: usize = 2;

/// The headers of columns that hold users' names, which are shown as they are.
const NAME_HEADERS: [&str; 4] = ["NAME", "FOLDER", "HOME", "WAITS"];

/// The room that other columns leave for a last column of names.
const NAME_WIDTH: usize = 24;

/// A table for [`Output::print`](crate::output::Output::print).
pub fn table<const N: usize>(header: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    table_with_optional(header, &[], rows)
}

/// A table whose `optional` columns are left out if the terminal is too narrow for them.
pub fn table_with_optional<const N: usize>(
    header: [&str; N],
    optional: &[&str],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    match Stream::Stdout.layout() {
        Some(layout) => mark_literal(&for_terminal(&layout, header, optional, &Vec::from_iter(rows))),
        None => for_pipe(header, rows),
    }
}

fn for_pipe<const N: usize>(header: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut table = Table::new();
    table
        .load_style(presets::NOTHING)
        .set_content_arrangement(ContentArrangement::Disabled)
        .set_header(header);
    for row in rows {
        table.add_row(row);
    }
    let text = table.to_string();
    // Every cell is padded by a blank on both sides.
    text.lines().map(|line| line.strip_prefix(' ').unwrap_or(line).trim_end()).collect::<Vec<_>>().join("\n")
}

struct Column<'a> {
    /// The position of its cell in a row.
    index: usize,
    header: &'a str,
    width: usize,
}

impl Column<'_> {
    fn has_names(&self) -> bool {
        NAME_HEADERS.contains(&self.header)
    }

    /// The cell as it is shown within its row.
    fn cell(&self, layout: &Layout<'_>, row: &[String]) -> String {
        let text = visible(&row[self.index]).replace('\n', " ");
        if self.has_names() { text } else { layout.localize(&text) }
    }

    /// The cell as it is shown below its row.
    fn detail(&self, layout: &Layout<'_>, row: &[String]) -> String {
        let text = visible(&row[self.index]);
        let text = if self.has_names() { mark_literal(&text) } else { text };
        match self.header {
            "" | "NAME" => layout.fit(&format!("  {text}")),
            header => layout.fit(&format!("  {}: {text}", header.to_lowercase())),
        }
    }

    fn is_empty_in(&self, row: &[String]) -> bool {
        let cell = &row[self.index];
        cell.is_empty() || cell == "-" && !self.has_names()
    }
}

fn for_terminal<const N: usize>(
    layout: &Layout<'_>,
    header: [&str; N],
    optional: &[&str],
    rows: &[[String; N]],
) -> String {
    let mut columns = Vec::new();
    for (index, header) in header.into_iter().enumerate() {
        let column = Column { index, header, width: 0 };
        let widths = rows.iter().map(|row| measure_text_width(&column.cell(layout, row)));
        columns.push(Column { width: widths.fold(header.len(), usize::max), ..column });
    }
    if full_width(&columns) > layout.width {
        columns.retain(|column| column.index == 0 || !rows.iter().all(|row| column.is_empty_in(row)));
    }
    if full_width(&columns) > layout.width {
        columns.retain(|column| !optional.contains(&column.header));
    }
    let details = take_widest(&mut columns, layout.width);

    let mut lines = vec![line(layout, &columns, &header.map(str::to_owned))];
    for row in rows {
        lines.push(line(layout, &columns, row));
        let filled = details.iter().filter(|column| !column.is_empty_in(row));
        lines.extend(filled.map(|column| column.detail(layout, row)));
    }
    lines.join("\n")
}

fn full_width(columns: &[Column<'_>]) -> usize {
    columns.iter().map(|column| column.width + GAP).sum::<usize>().saturating_sub(GAP)
}

/// Removes inner columns until the last one has its least room, and returns them in their order.
fn take_widest<'a>(columns: &mut Vec<Column<'a>>, width: usize) -> Vec<Column<'a>> {
    let mut taken = Vec::new();
    while let Some((last, others)) = columns.split_last() {
        let least = if last.has_names() { last.width.min(NAME_WIDTH) } else { last.header.len() };
        match (1..others.len()).max_by_key(|at| others[*at].width) {
            Some(widest) if full_width(others) + GAP + least > width => taken.push(columns.remove(widest)),
            _ => break,
        }
    }
    taken.sort_by_key(|column| column.index);
    taken
}

fn line(layout: &Layout<'_>, columns: &[Column<'_>], row: &[String]) -> String {
    let Some((last, others)) = columns.split_last() else { return String::new() };
    let mut start = String::new();
    for column in others {
        let cell = column.cell(layout, row);
        start += &cell;
        start += &" ".repeat(column.width + GAP - measure_text_width(&cell));
    }
    let whole = format!("{start}{}", last.cell(layout, row));
    if measure_text_width(&whole) <= layout.width || last.is_empty_in(row) {
        return whole.trim_end().to_owned();
    }
    match start.trim_end() {
        "" => last.detail(layout, row),
        start => format!("{start}\n{}", last.detail(layout, row)),
    }
}

#[cfg(test)]
mod tests {
    use jiff::tz::TimeZone;

    use super::*;

    fn shown<const N: usize>(width: usize, header: [&str; N], rows: &[[&str; N]]) -> String {
        let rows: Vec<_> = rows.iter().map(|row| row.map(str::to_owned)).collect();
        for_terminal(&Layout { width, zone: TimeZone::UTC, names: &[] }, header, &["TYPE"], &rows)
    }

    #[test]
    fn a_narrow_table_loses_only_empty_and_optional_columns() {
        let header = ["NODE", "ZONE", "TYPE", "ADDRESS", "STATE"];
        let rows = [["a", "-", "x", "attic.example", "ok"], ["b", "", "y", "-", "no answer"]];
        let at = |width| shown(width, header, &rows);
        assert_eq!(at(42), for_pipe(header, rows.map(|row| row.map(str::to_owned))));
        assert!(at(41).starts_with("NODE  TYPE  ADDRESS "));
        assert_eq!(
            at(26),
            "NODE  ADDRESS        STATE\na     attic.example  ok\nb     -\n  state: no answer"
        );
        assert_eq!(at(25), "NODE  STATE\na     ok\n  address: attic.example\nb     no answer");
        for width in 0..50 {
            let text = at(width);
            assert!(text.lines().all(|line| line.len() <= width.max(13)), "{text}");
            assert!(["attic.example", "ok", "answer"].iter().all(|cell| text.contains(cell)), "{text}");
        }
    }

    #[test]
    fn times_become_local_and_names_stay_as_they_are() {
        let row = ["2026-03-01T12:00:00Z", "log of 2026-03-01T12:00:00Z"];
        for width in [20, 40, 80] {
            let text = shown(width, ["WRITTEN", "NAME"], &[row]);
            assert!(text.contains("\n2026-03-01 12:00:00") && text.ends_with(row[1]), "{text}");
        }
    }
}
