//! The values of `apiVersion` that more than one module uses.

pub const APPS_V1: &str = "apps/v1";

pub const AUTOSCALING_V2: &str = "autoscaling/v2";

pub const BATCH_V1: &str = "batch/v1";

pub const POLICY_V1: &str = "policy/v1";

pub const POLICY_V1BETA1: &str = "policy/v1beta1";

pub const ARGO_V1ALPHA1: &str = "argoproj.io/v1alpha1";

pub const BELAY_V1ALPHA1: &str = "belay.dev/v1alpha1";

pub const KARPENTER_V1: &str = "karpenter.sh/v1";

pub const KEDA_V1ALPHA1: &str = "keda.sh/v1alpha1";
