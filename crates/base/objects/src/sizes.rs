//! Derives an instance type's size and architecture from its name.
//!
//! Only the sizes that follow a known rule of their family are included, because a wrong size gives a replacement that
//! the pods do not fit on.
//!
//! The rules were compared with these tables in August 2026 snapshots of their repositories:
//!
//! - `ec2_instance_types.go` and `azure_instance_types.go` of kubernetes/autoscaler. The Azure table rounds memory down
//!   to whole GiB.
//! - `website/content/en/preview/reference/instance-types.md` of aws/karpenter-provider-aws.
//! - `build/gcp.yml` of Cyclenerd/google-cloud-pricing-cost-calculator.

use crate::Resources;
use crate::quantity::Quantity;

pub const GPU: &str = "nvidia.com/gpu";

/// The advertised size of an instance type.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Size {
    pub cpus: u32,
    pub gibibytes: f64,
    /// The number of NVIDIA GPUs.
    pub gpus: u32,
}

impl Size {
    /// Returns the size of an AWS, Azure or Google Cloud type, or `None` if the name does not determine it.
    pub fn from_name(name: &str) -> Option<Self> {
        aws(name)
            .or_else(|| azure(name))
            .or_else(|| google(name))
            .filter(|size| size.cpus > 0 && size.gibibytes > 0.0)
    }

    fn per_cpu(cpus: u32, gibibytes: f64) -> Self {
        Self {
            cpus,
            gibibytes: f64::from(cpus) * gibibytes,
            gpus: 0,
        }
    }

    fn with_gpus(self, gpus: u32) -> Self {
        Self { gpus, ..self }
    }

    pub fn resources(self) -> Resources {
        let bytes = ((self.gibibytes * 1024.0) as i64) << 20;
        let amounts = [
            ("cpu", i64::from(self.cpus)),
            ("memory", bytes),
            (GPU, i64::from(self.gpus)),
        ];
        amounts
            .into_iter()
            .filter(|(_, units)| *units > 0)
            .map(|(name, units)| (name.to_owned(), Quantity::from_units(units)))
            .collect()
    }
}

/// Returns the value of `kubernetes.io/arch` for an AWS, Azure or Google Cloud type.
pub fn architecture(name: &str) -> Option<&'static str> {
    let is_arm = if let Some(aws) = AwsName::parse(name) {
        aws.is_arm()
    } else if let Some(azure) = AzureName::parse(name) {
        azure.features.contains('p')
    } else if google(name).is_some() {
        ["t2a-", "c4a-", "n4a-"]
            .iter()
            .any(|family| name.starts_with(family))
    } else {
        return None;
    };
    Some(if is_arm { "arm64" } else { "amd64" })
}

/// Splits text into the part before its first number, that number, and the rest.
fn split_at_number(text: &str) -> Option<(&str, u32, &str)> {
    let start = text.find(|symbol: char| symbol.is_ascii_digit())?;
    let (before, rest) = text.split_at(start);

    let length = rest
        .find(|symbol: char| !symbol.is_ascii_digit())
        .unwrap_or(rest.len());
    let (digits, after) = rest.split_at(length);

    Some((before, small_number(digits)?, after))
}

/// Parses a number of up to 16 bits.
fn small_number(text: &str) -> Option<u32> {
    text.parse::<u16>().ok().map(u32::from)
}

/// The parts of a name such as `m6gd.2xlarge`.
struct AwsName<'a> {
    family: &'a str,
    category: &'a str,
    generation: u32,
    options: &'a str,
    size: &'a str,
}

impl<'a> AwsName<'a> {
    fn parse(name: &'a str) -> Option<Self> {
        let (family, size) = name.split_once('.')?;
        let (category, generation, options) = split_at_number(family)?;

        let is_virtual = ["nano", "micro", "small", "medium", "large"]
            .iter()
            .any(|end| size.ends_with(end));
        if !is_virtual && !size.starts_with("metal") {
            return None;
        }

        Some(Self {
            family,
            category,
            generation,
            options,
            size,
        })
    }

    /// Returns whether the CPU is a Graviton, or the NVIDIA Grace of `p6e-gb200` (`ml-eks-nvidia-ultraserver` in the
    /// EKS user guide).
    fn is_arm(&self) -> bool {
        self.options.starts_with('g') || self.options.contains("-gb") || self.family == "a1"
    }

    /// Returns whether this is a compute-optimized, general-purpose or memory-optimized type on the Nitro system.
    fn is_mainstream(&self) -> bool {
        matches!(self.category, "c" | "m" | "r") && self.generation >= 5
    }
}

fn aws(name: &str) -> Option<Size> {
    let name = AwsName::parse(name)?;
    if matches!(name.family, "t2" | "t3" | "t3a" | "t4g") {
        return aws_burstable(&name);
    }

    let cpus = match name.size {
        "medium" => 1,
        "large" => 2,
        "xlarge" => 4,
        size => {
            let multiple: u8 = size.strip_suffix("xlarge")?.parse().ok()?;
            4 * u32::from(multiple)
        }
    };
    let gpus = match cpus {
        48 | 96 => 4,
        192 => 8,
        _ => 1,
    };

    Some(match (name.family, name.category) {
        ("c5n", _) if cpus >= 36 => Size {
            cpus,
            gibibytes: f64::from(cpus * 8 / 3),
            gpus: 0,
        },
        ("c5n", _) => Size::per_cpu(cpus, 2.625),
        (_, "c") if name.is_mainstream() => Size::per_cpu(cpus, 2.0),
        (_, "m") if name.generation >= 4 => Size::per_cpu(cpus, 4.0),
        (_, "r") if name.is_mainstream() => Size::per_cpu(cpus, 8.0),
        ("i3en" | "i4g" | "i4i" | "z1d", _) => Size::per_cpu(cpus, 8.0),
        ("x2gd" | "x8g", _) => Size::per_cpu(cpus, 16.0),
        ("g4dn" | "g5" | "g6", _) => Size::per_cpu(cpus, 4.0).with_gpus(gpus),
        ("g6e", _) => Size::per_cpu(cpus, 8.0).with_gpus(gpus),
        _ => return None,
    })
}

fn aws_burstable(name: &AwsName<'_>) -> Option<Size> {
    let (cpus, gibibytes) = match (name.size, name.family) {
        ("nano", "t2") => (1, 0.5),
        ("micro", "t2") => (1, 1.0),
        ("small", "t2") => (1, 2.0),
        ("nano", _) => (2, 0.5),
        ("micro", _) => (2, 1.0),
        ("small", _) => (2, 2.0),
        ("medium", _) => (2, 4.0),
        ("large", _) => (2, 8.0),
        ("xlarge", _) => (4, 16.0),
        ("2xlarge", _) => (8, 32.0),
        _ => return None,
    };
    Some(Size {
        cpus,
        gibibytes,
        gpus: 0,
    })
}

/// Returns the value of `karpenter.k8s.aws/instance-cpu-manufacturer` for the common families.
pub fn aws_cpu_manufacturer(name: &str) -> Option<&'static str> {
    let name = AwsName::parse(name).filter(|name| name.is_mainstream() || name.category == "t")?;
    Some(match name.options.bytes().next() {
        Some(b'g') => "aws",
        Some(b'a') => "amd",
        _ => "intel",
    })
}

/// Returns the value of `karpenter.k8s.aws/instance-hypervisor` for the common families.
pub fn aws_hypervisor(name: &str) -> Option<&'static str> {
    let name = AwsName::parse(name).filter(|name| !name.size.starts_with("metal"))?;
    match name.category {
        "c" | "m" | "r" => Some(if name.is_mainstream() { "nitro" } else { "xen" }),
        "t" => Some(if name.generation >= 3 { "nitro" } else { "xen" }),
        _ => None,
    }
}

/// The parts of a name such as `Standard_D4as_v5`.
pub struct AzureName<'a> {
    pub family: &'a str,
    /// The number of vCPUs, except in the oldest series.
    number: u32,
    features: &'a str,
    accelerator: Option<&'a str>,
    pub version: u32,
}

impl<'a> AzureName<'a> {
    pub fn parse(name: &'a str) -> Option<Self> {
        let mut parts = name.strip_prefix("Standard_")?.split('_');
        let (family, number, features) = split_at_number(parts.next()?)?;

        let mut name = Self {
            family,
            number,
            features,
            accelerator: None,
            version: 1,
        };
        for part in parts {
            let version = part
                .strip_prefix('v')
                .and_then(|digits| digits.parse().ok());
            match version {
                Some(version) => name.version = version,
                None => name.accelerator = Some(part),
            }
        }
        Some(name)
    }
}

fn azure(name: &str) -> Option<Size> {
    // In a name such as Standard_E8-4s_v5, only some of the vCPUs are usable.
    let name = AzureName::parse(name).filter(|name| !name.features.contains('-'))?;
    let cpus = name.number;
    let has = |feature| name.features.contains(feature);

    if let Some(accelerator) = name.accelerator {
        let is_single_t4 = (name.family, accelerator) == ("NC", "T4") && cpus <= 8;
        return is_single_t4.then(|| Size::per_cpu(cpus, 7.0).with_gpus(1));
    }

    // Larger sizes of the Arm series (feature `p`) can have less memory per vCPU.
    let max_arm_cpus = if name.family == "E" { 20 } else { 32 };
    if has('p') && cpus > max_arm_cpus {
        return None;
    }

    let gibibytes = match (name.family, name.version) {
        ("D" | "DS", 2) if (1..=5).contains(&cpus) => {
            return Some(Size::per_cpu(1 << (cpus - 1), 3.5));
        }
        ("B", 1) if (cpus, name.features) == (2, "s") => 2.0,
        ("B", 1) if cpus > 1 && has('m') => 4.0,
        ("B", 2) if has('t') => 0.5,
        ("B", 2) | ("D", 3..) | ("F", 6..) if has('l') => 2.0,
        ("F", 6..) if has('m') => 8.0,
        ("B", 2) | ("D", 3..) | ("F", 6..) => 4.0,
        ("E", 3..) if cpus <= 48 => 8.0,
        ("F", 1 | 2) => 2.0,
        _ => return None,
    };
    Some(Size::per_cpu(cpus, gibibytes))
}

fn google(name: &str) -> Option<Size> {
    let parts: Vec<&str> = name.split('-').collect();
    match parts[..] {
        ["custom", cpus, mebibytes] | [_, "custom", cpus, mebibytes] => {
            let mebibytes: u32 = mebibytes.parse().ok()?;
            Some(Size {
                cpus: small_number(cpus)?,
                gibibytes: f64::from(mebibytes) / 1024.0,
                gpus: 0,
            })
        }
        ["a2", "highgpu", gpus] => {
            let gpus = gpus
                .strip_suffix('g')
                .and_then(small_number)
                .filter(|gpus| *gpus <= 8)?;
            Some(Size {
                cpus: 12 * gpus,
                gibibytes: 85.0 * f64::from(gpus),
                gpus,
            })
        }
        ["g2", "standard", cpus] => {
            let cpus = small_number(cpus)?;
            let gpus = if cpus % 24 == 0 { cpus / 12 } else { 1 };
            Some(Size::per_cpu(cpus, 4.0).with_gpus(gpus))
        }
        [family, class, cpus] => google_predefined(family, class, small_number(cpus)?),
        _ => None,
    }
}

/// Returns the size of a type without GPUs, such as `n2-standard-4`.
fn google_predefined(family: &str, class: &str, cpus: u32) -> Option<Size> {
    // In GiB per vCPU.
    let [high_cpu, standard, high_memory] = match family {
        "n1" => [0.9, 3.75, 6.5],
        "c4" if cpus >= 4 => [2.0, 3.75, 7.75],
        "e2" | "n2" | "n2d" if cpus <= 96 => [1.0, 4.0, 8.0],
        "c2" | "c2d" | "c3" | "c4a" | "n4" | "n4a" | "t2a" | "t2d" => [2.0, 4.0, 8.0],
        _ => return None,
    };

    let gibibytes = match class {
        "highcpu" => high_cpu,
        "standard" => standard,
        "highmem" => high_memory,
        _ => return None,
    };
    Some(Size::per_cpu(cpus, gibibytes))
}

#[cfg(test)]
mod tests;
