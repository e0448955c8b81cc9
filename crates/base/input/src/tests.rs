mod archives;
mod devices;
mod forms;
mod found;
mod optional_fields;
mod refused;
mod related;
mod skipped;
mod written;

use std::path::Path;

use belay_objects::Object;
use belay_testing::TempDir;

use super::*;

fn read_paths(paths: &[&Path]) -> Result<(Vec<Object>, InputInfo), String> {
    let sources: Vec<Source> = paths
        .iter()
        .map(|path| Source::from(path.to_path_buf()))
        .collect();
    let mut objects = Vec::new();
    let info =
        read(&sources, &mut |object| objects.push(object)).map_err(|error| error.to_string())?;
    Ok((objects, info))
}

/// Reads `bytes` from a temporary file, and strips the directory from errors.
fn read_bytes(name: &str, bytes: &[u8]) -> Result<(Vec<Object>, InputInfo), String> {
    let dir = TempDir::new();
    let file = dir.path().join(name);
    std::fs::write(&file, bytes).unwrap();
    read_paths(&[&file]).map_err(|error| error.replace(&format!("{}/", dir.path().display()), ""))
}

/// Returns the objects' names, such as `Pod shop/web-1`.
fn names(objects: &[Object]) -> Vec<String> {
    let name = |object: &Object| match &*object.metadata().namespace {
        "" => format!("{} {}", object.kind().name(), object.metadata().name),
        namespace => format!(
            "{} {namespace}/{}",
            object.kind().name(),
            object.metadata().name
        ),
    };
    objects.iter().map(name).collect()
}
