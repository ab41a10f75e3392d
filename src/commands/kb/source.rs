//! Tells whether two documents with one id come from the same place.

use super::files::RunbookFile;
use anyhow::ensure;

/// Refuses a file that would replace a document from another place. `stored` is its source.
pub fn check_replacement(file: &RunbookFile, stored: &str) -> anyhow::Result<()> {
    let is_same = |source: &String| place(source) == place(stored);
    let id = &file.id;
    ensure!(
        is_same(&file.source) || is_same(&file.as_named),
        "{id} comes from {stored}, and was not replaced. To keep both, add yours from a folder or \
         clone with another name. If it has moved, run `picket kb rm {id}` first"
    );
    Ok(())
}

/// Returns the folder of a source, without what differs between the addresses of one repository:
/// the protocol, the user, the case and `.git`.
fn place(source: &str) -> String {
    let address = source.split_once("://").map_or(source, |(_, rest)| rest);
    let address = match address.split_once('@') {
        Some((user, rest)) if !user.contains('/') => rest,
        _ => address,
    };
    let folders = address.split(['/', ':', '#']);
    let mut parts = Vec::from_iter(folders.map(|part| part.trim_end_matches(".git")));
    parts.pop();
    parts.retain(|part| !part.is_empty());
    parts.join("/").to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_one_repository_are_one_place() {
        let ours = place("https://git.example/shop/runbooks.git/alerts/queue.md");
        for (source, is_same) in [
            ("git@git.example:shop/runbooks.git/alerts/queue.md", true),
            ("ssh://git.example/Shop/runbooks#alerts/queue.mdx", true),
            (
                "https://git.example/pay/runbooks.git/alerts/queue.md",
                false,
            ),
            ("https://git.other/shop/runbooks.git/alerts/queue.md", false),
            ("/home/kim/runbooks/alerts/queue.md", false),
        ] {
            assert_eq!(place(source) == ours, is_same, "{source}");
        }
    }
}
