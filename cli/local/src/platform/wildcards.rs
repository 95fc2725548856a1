//! Expands `*` and `?` in local paths on Windows, whose shells leave that to programs.

use std::path::Path;

use globset::GlobBuilder;

/// The paths that an argument stands for. As in `cmd`, only its last segment is a pattern. Without a match it stays.
pub fn expand(argument: &str) -> Vec<String> {
    let found = cfg!(windows).then(|| matches(Path::new(argument))).flatten();
    found.filter(|found| !found.is_empty()).unwrap_or_else(|| vec![argument.to_owned()])
}

fn matches(path: &Path) -> Option<Vec<String>> {
    let pattern = path.file_name()?.to_str().filter(|name| name.contains(['*', '?']))?;
    let pattern = globset::escape(pattern).replace("[*]", "*").replace("[?]", "?");
    let glob = GlobBuilder::new(&pattern).case_insensitive(true).build().ok()?.compile_matcher();
    let mut found = Vec::new();
    for entry in Path::new(".").join(path.parent()?).read_dir().ok()? {
        let name = entry.ok()?.file_name();
        if glob.is_match(&name) {
            found.push(path.with_file_name(name).to_string_lossy().into_owned());
        }
    }
    found.sort_unstable();
    Some(found)
}
