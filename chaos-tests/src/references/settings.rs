//! Generates `docs/configuration.md` from the catalogue of settings.

use zmesh::reference::{Key, NodeSetting, Table};

use super::{head, table};

const INTRODUCTION: &str = "\
You can give each setting in three ways: as a key in the settings file, as a flag of `zmesh node`,
or as an environment variable. For example, `queue-size`, `--queue-size` and `ZMESH_QUEUE_SIZE` are
the same setting. The settings file is in TOML, and you pass its path with `--config FILE` or
`ZMESH_CONFIG`. Flags override variables, and variables override the settings file.

The defaults of rules on this page are those of [`edition = 2`](editions.md).

A running node reloads its settings at `zmesh reload` or a SIGHUP. A reload applies the settings
whose `reload` column says `yes` in the tables below. The node also rereads the files that these
settings name, such as key files. To change any other setting, restart the node.
See also [how to reload and restart nodes](operations.md), and
[what happens when a node reaches a limit](limits.md).

- Write sizes as `64KiB`, `4MiB` or `1.5GiB`, and times as `250ms`, `5s`, `1m30s`, `1h` or `7d`.
- To give a setting several values, repeat its flag, or separate the values with commas.
- Relative paths in the settings file are resolved against the folder of that file. This also
  applies to the path in an `ipc://` address.
- A flag or variable does not add to a list in the settings file, but replaces the whole list. For
  example, one `--topic` flag replaces all `[[topic]]` sections.
";

/// The tables that most users need come first.
const FIRST_TABLES: [&str; 4] = ["topic", "queue", "service", "work-queue"];

pub(super) fn page(settings: &[NodeSetting]) -> String {
    let mut page = head("Configuration", "the code") + INTRODUCTION;
    page += "\n## Node\n\nPut the following settings at the top of the file, before any section.\n";
    let plain = Vec::from_iter(settings.iter().filter(|it| it.table.is_none()));
    for section in plain.chunk_by(|one, other| one.heading == other.heading) {
        page += &format!("\n### {}\n\n", section[0].heading);
        let columns = [
            "setting",
            "flag and variable",
            "default",
            "reload",
            "meaning",
        ];
        page += &table(columns, section.iter().map(|it| row(it)));
    }
    let tables = settings.iter();
    let mut tables = Vec::from_iter(tables.filter_map(|it| Some((it, it.table.as_ref()?))));
    tables.sort_by_key(|(it, _)| {
        let position = FIRST_TABLES.iter().position(|name| *name == it.key.name);
        position.unwrap_or(FIRST_TABLES.len())
    });
    page.extend(tables.into_iter().map(|(it, keys)| section(it, keys)));
    page
}

fn row(setting: &NodeSetting) -> [String; 5] {
    let (key, value, variable) = (&setting.key, setting.value_name, &setting.variable);
    let list = if setting.is_list { " (list)" } else { "" };
    let default = match setting.memory_divisor {
        Some(divisor) => format!("{}, at most 1/{divisor} of `memory-limit`", key.default),
        None => key.default.clone(),
    };
    [
        format!("`{}`{list}", key.name),
        format!("`--{} {value}`<br>`{variable}`", key.name),
        default,
        if setting.is_reloaded { "yes" } else { "no" }.into(),
        meaning(key),
    ]
}

fn section(setting: &NodeSetting, keys: &Table) -> String {
    let (name, variable) = (setting.key.name, &setting.variable);
    let change = match setting.is_reloaded {
        true => "To apply a change, reload the node with SIGHUP.",
        false => "A change needs a restart.",
    };
    let flag = format!(
        "The flag for the example above is `--{name} {}`. The variable `{variable}` takes the \
         same value as the flag. {}",
        keys.in_flag, keys.flag_details
    );
    let row = |it: &Key| [format!("`{}`", it.name), it.default.clone(), meaning(it)];
    format!(
        "\n## {}\n\n{} {change}\n\n```toml\n[[{name}]]\n{}\n```\n\n{}\n\n{}",
        keys.title,
        setting.key.meaning,
        keys.in_file.join("\n"),
        flag.trim_end(),
        table(["setting", "default", "meaning"], keys.keys.iter().map(row))
    )
}

fn meaning(key: &Key) -> String {
    match &key.values {
        Some(values) => format!("{} {values}.", key.meaning),
        None => key.meaning.clone(),
    }
}
