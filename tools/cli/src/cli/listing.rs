//! How results are printed, and which parts of lists.

use clap::{Args, ValueEnum};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Columns or sentences
    Table,
    /// Table with more columns
    Wide,
    /// One JSON document
    Json,
    /// One YAML document
    Yaml,
    /// Names, one per line
    Name,
}

#[derive(Args)]
pub struct Listing {
    /// Show only rows with this value in a column; `*` matches any text; may be repeated
    #[arg(long, value_name = "COLUMN=VALUE", value_parser = filter)]
    pub filter: Vec<Filter>,
    /// Sort by a column; `-COLUMN`: descending
    #[arg(long, value_name = "COLUMN", value_parser = order, allow_hyphen_values = true)]
    pub sort_by: Option<Order>,
    /// Refresh every two seconds, until Ctrl-C
    #[arg(long, short)]
    pub watch: bool,
}

#[derive(Clone, Debug)]
pub struct Filter {
    pub column: String,
    pub pattern: String,
}

fn filter(text: &str) -> Result<Filter, String> {
    let parts = text.split_once('=').filter(|(column, _)| !column.is_empty());
    let (column, pattern) = parts.ok_or("use COLUMN=VALUE, such as state=serving or volume=vm*")?;
    Ok(Filter { column: column.into(), pattern: pattern.into() })
}

#[derive(Clone, Debug)]
pub struct Order {
    pub column: String,
    pub descending: bool,
}

fn order(text: &str) -> Result<Order, String> {
    let column = text.strip_prefix('-').unwrap_or(text);
    if column.is_empty() || column.starts_with('-') {
        return Err("name a column, such as size, or -size for the largest first".into());
    }
    Ok(Order { column: column.into(), descending: text.starts_with('-') })
}
