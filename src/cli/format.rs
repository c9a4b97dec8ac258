//! Formats that `--output` selects.

/// Format of results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// Tables and sentences.
    #[default]
    Human,
    /// JSON over several lines, indented with tabs.
    Json,
    /// JSON in one line.
    JsonLine,
    /// YAML.
    Yaml,
}

impl Format {
    /// Returns the format with this name; unknown names select text.
    pub fn parse(name: &str) -> Self {
        match name {
            "json" => Self::Json,
            "json-line" => Self::JsonLine,
            "yaml" => Self::Yaml,
            _ => Self::Human,
        }
    }
}
