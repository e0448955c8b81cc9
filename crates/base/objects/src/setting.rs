//! The settings that messages advise changing. A CLI user passes flags, but the controller has Helm values.

/// How a message refers to a [`Setting`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SettingStyle {
    #[default]
    Flag,
    HelmValue,
}

/// A setting of both the CLI and the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting {
    Deadline,
    GroupLabel,
    InstanceTypes,
    MinSavings,
    Prices,
    SpotToSpot,
}

impl SettingStyle {
    /// Returns the setting's flag or Helm value.
    pub const fn name(self, setting: Setting) -> &'static str {
        let (flag, helm_value) = match setting {
            Setting::Deadline => ("--deadline", "consolidation.deadline"),
            Setting::GroupLabel => ("--group-label", "consolidation.groupLabel"),
            Setting::InstanceTypes => ("--instance-types", "consolidation.instanceTypes"),
            Setting::MinSavings => ("--min-savings", "consolidation.minSavings"),
            Setting::Prices => ("--prices", "consolidation.instanceTypes"),
            Setting::SpotToSpot => (
                "--feature-gates SpotToSpotConsolidation",
                "consolidation.spotToSpot",
            ),
        };
        self.choose(flag, helm_value)
    }

    /// Formats advice within a sentence, such as `pass --prices`.
    pub fn advice(self, setting: Setting) -> String {
        format!("{} {}", self.choose("pass", "set"), self.name(setting))
    }

    /// Formats advice that starts a sentence, such as `Pass --prices`.
    pub fn leading_advice(self, setting: Setting) -> String {
        format!("{} {}", self.choose("Pass", "Set"), self.name(setting))
    }

    /// Returns what follows the name of a setting whose flag takes a file.
    pub const fn file_placeholder(self) -> &'static str {
        self.choose(" FILE", "")
    }

    const fn choose(self, flag: &'static str, helm_value: &'static str) -> &'static str {
        match self {
            Self::Flag => flag,
            Self::HelmValue => helm_value,
        }
    }
}
