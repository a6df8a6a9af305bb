//! `init`: writes the project of a new plugin.
//!
//! The templates are the plugin `my-plugin`; its name, priority and description are replaced.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use aspen_plugin_api::Manifest;
use clap::{Args, ValueEnum};
use net_types::{Exit, Failure};

use crate::sdk;

#[derive(Debug, Args)]
pub(crate) struct Init {
    /// The plugin's name: letters, digits, _ and -.
    name: String,
    /// What the plugin begins as.
    #[arg(long, value_enum, default_value = "basic")]
    template: Template,
    /// What the plugin is for.
    #[arg(long, default_value = "A plugin for Aspen", hide_default_value = true)]
    description: String,
    /// Its position among plugins that handle the same request, 900 to 999: the lowest gets it.
    #[arg(long, default_value_t = 950)]
    priority: u32,
    /// The new folder. By default the name of the plugin.
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Template {
    Basic,
    Kv,
    Timer,
    Hook,
}

impl Template {
    /// `plugin.json`, `src/lib.rs`, and a request to try.
    fn texts(self) -> [&'static str; 3] {
        macro_rules! texts {
            ($name:literal, $request:literal) => {
                [
                    include_str!(concat!("../templates/", $name, ".json")),
                    include_str!(concat!("../templates/", $name, ".rs")),
                    $request,
                ]
            };
        }
        match self {
            Self::Basic => texts!("basic", "Ping"),
            Self::Kv => texts!("kv", r#"WriteKey '{"key": "a", "value": "1"}'"#),
            Self::Timer => texts!("timer", r#"seen '"ann"'"#),
            Self::Hook => texts!("hook", "latest"),
        }
    }
}

impl Init {
    pub(crate) fn run(&self) -> Result<String, Failure> {
        let files = self.files()?;
        let folder = self.output.clone().unwrap_or_else(|| self.name.clone().into());
        create(&folder)?;
        for (path, text) in &files {
            write(&folder.join(path), text)?;
        }
        let folder = folder.display();
        Ok(format!(
            "created {folder}. Next:\n  cd {folder}\n  cargo test\n  cargo aspen-plugin build --release"
        ))
    }

    /// The files of the project: paths and texts.
    fn files(&self) -> Result<Vec<(String, String)>, Failure> {
        let [json, code, request] = self.template.texts();
        let module = self.name.to_ascii_lowercase();
        let named = |text: &str| {
            let text = text.replace("my_plugin", &module.replace('-', "_"));
            text.replace("my-plugin", &self.name)
        };
        let description = serde_json::Value::from(self.description.as_str()).to_string();
        let json = named(&json.replace("950", &self.priority.to_string()));
        let json = json.replace("\"A plugin\"", &description);
        let problems = match Manifest::parse(&json) {
            Ok((manifest, _)) => manifest.problems(),
            // Only the name is written as it was given.
            Err(_) => vec!["name: use letters, digits, _ and -".into()],
        };
        if !problems.is_empty() {
            return Err(Failure::usage(problems.join("\n")));
        }
        let cargo = include_str!("../templates/project.toml").replace("my-plugin", &module);
        let readme = named(&include_str!("../templates/readme.md").replace("REQUEST", request))
            .replace("A plugin\n", &format!("{}\n", self.description));
        let mut files = vec![
            ("Cargo.toml".into(), cargo),
            ("plugin.json".into(), json),
            ("src/lib.rs".into(), named(code)),
            ("README.md".into(), readme),
            (".gitignore".into(), "target\n".into()),
            ("sdk/Cargo.toml".into(), sdk::CARGO_TOML.into()),
            ("sdk/rustfmt.toml".into(), sdk::RUSTFMT_TOML.into()),
        ];
        let copied = |(path, text): &(&str, &str)| (format!("sdk/src/{path}"), (*text).to_owned());
        files.extend(sdk::FILES.iter().map(copied));
        Ok(files)
    }
}

/// Creates a folder that does not exist.
fn create(folder: &Path) -> Result<(), Failure> {
    let above = folder.parent().filter(|above| !above.as_os_str().is_empty());
    let created = above.map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::create_dir(folder));
    created.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => {
            let text =
                format!("{} exists already; pass a new folder with --output", folder.display());
            Failure::new(Exit::Exists, text)
        }
        _ => Failure::other(format!("cannot create {}: {error}", folder.display())),
    })
}

fn write(path: &Path, text: &str) -> Result<(), Failure> {
    let created = path.parent().map_or(Ok(()), fs::create_dir_all);
    created
        .and_then(|()| fs::write(path, text))
        .map_err(|error| Failure::other(format!("cannot write {}: {error}", path.display())))
}
