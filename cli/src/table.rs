//! Formats text in aligned columns.

pub(crate) use leasehold_operations::text::escape_control;

/// A table with a header.
#[derive(Debug)]
pub(crate) struct Table(Vec<Vec<String>>);

impl Table {
    pub(crate) fn new<const N: usize>(header: [&str; N]) -> Self {
        Self(vec![header.map(str::to_owned).to_vec()])
    }

    pub(crate) fn add_row<const N: usize>(&mut self, cells: [String; N]) {
        self.0.push(cells.iter().map(|cell| escape_control(cell)).collect());
    }

    /// Returns whether the table has a header only.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.len() == 1
    }

    /// Returns the header and the rows, one line each.
    pub(crate) fn lines(&self, has_colors: bool) -> Vec<String> {
        let columns = self.0[0].len();
        let width = |column: usize| {
            self.0.iter().map(|row: &Vec<String>| row[column].chars().count()).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..columns).map(width).collect();
        let line = |row: &Vec<String>| {
            let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
            cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
        };
        let mut lines: Vec<String> = self.0.iter().map(line).collect();
        if has_colors {
            lines[0] = format!("\x1b[1m{}\x1b[0m", lines[0]);
        }
        lines
    }

    /// Returns the table as text, or an empty string if it has no rows.
    pub(crate) fn text(&self, has_colors: bool) -> String {
        if self.is_empty() { String::new() } else { self.lines(has_colors).join("\n") + "\n" }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_columns_are_aligned_and_escaped() {
        let mut table = Table::new(["A", "NAME", "C"]);
        assert_eq!((table.is_empty(), table.text(true).as_str()), (true, ""));
        table.add_row(["1".into(), "é\x1b[2J".into(), String::new()]);
        table.add_row(["22".into(), String::new(), "x".into()]);
        assert_eq!(table.text(false), "A   NAME        C\n1   é\\u{1b}[2J\n22              x\n");
        assert!(table.lines(true)[0].starts_with("\x1b[1mA"));
    }
}
