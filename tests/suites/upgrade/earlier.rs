//! The upgrades from the releases before the latest one. Only the release run builds these commits.

use belay_e2e::programs::released::{FIFTH, FIRST, FOURTH, SECOND, SEVENTH, SIXTH, THIRD};

use super::{
    commands, detach, ensure_workload_is_read, exchange_plans_and_snapshots,
    exchange_plans_snapshots_and_baselines, restarts, upgrade_and_roll_back,
};

#[test]
fn holds_and_surges_survive_upgrade_and_rollback_from_first_release() {
    upgrade_and_roll_back(FIRST, "no node fits");
}

#[test]
fn holds_and_surges_survive_upgrade_and_rollback_from_second_release() {
    upgrade_and_roll_back(SECOND, "no node fits");
}

#[test]
fn holds_and_surges_survive_upgrade_and_rollback_from_third_release() {
    upgrade_and_roll_back(THIRD, "is unschedulable");
}

#[test]
fn plans_and_snapshots_are_compatible_with_second_release() {
    exchange_plans_and_snapshots(SECOND, async |_, _, _| Ok(()));
}

#[test]
fn plans_and_snapshots_are_compatible_with_third_release() {
    exchange_plans_and_snapshots(THIRD, async |ns, [_, reader], file| {
        ensure_workload_is_read(ns, reader, file).await
    });
}

#[test]
fn running_commands_survive_upgrade_and_rollback_from_second_release() {
    commands::upgrade_and_roll_back_single_commands();
}

#[test]
fn concurrent_commands_with_several_nodes_survive_upgrade_and_rollback_from_third_release() {
    commands::upgrade_and_roll_back_concurrent_commands(THIRD);
}

#[test]
fn min_ready_seconds_is_restored_after_upgrade_and_rollback_from_third_release() {
    restarts::upgrade_and_roll_back(THIRD);
}

#[test]
fn no_pod_stays_detached_after_the_documented_rollback_to_third_release_or_an_uninstall() {
    detach::roll_back_as_documented_and_uninstall();
}

#[test]
fn holds_and_surges_survive_upgrade_and_rollback_from_fourth_release() {
    upgrade_and_roll_back(FOURTH, "is unschedulable");
}

#[test]
fn plans_snapshots_and_baselines_are_compatible_with_fourth_release() {
    exchange_plans_snapshots_and_baselines(FOURTH);
}

#[test]
fn concurrent_commands_with_several_nodes_survive_upgrade_and_rollback_from_fourth_release() {
    commands::upgrade_and_roll_back_concurrent_commands(FOURTH);
}

#[test]
fn min_ready_seconds_is_restored_after_upgrade_and_rollback_from_fourth_release() {
    restarts::upgrade_and_roll_back(FOURTH);
}

#[test]
fn detached_pods_survive_upgrade_and_rollback_from_fourth_release() {
    detach::upgrade_and_roll_back(FOURTH);
}

#[test]
fn holds_and_surges_survive_upgrade_and_rollback_from_fifth_release() {
    upgrade_and_roll_back(FIFTH, "is unschedulable");
}

#[test]
fn plans_snapshots_and_baselines_are_compatible_with_fifth_release() {
    exchange_plans_snapshots_and_baselines(FIFTH);
}

#[test]
fn concurrent_commands_with_several_nodes_survive_upgrade_and_rollback_from_fifth_release() {
    commands::upgrade_and_roll_back_concurrent_commands(FIFTH);
}

#[test]
fn min_ready_seconds_is_restored_after_upgrade_and_rollback_from_fifth_release() {
    restarts::upgrade_and_roll_back(FIFTH);
}

#[test]
fn detached_pods_survive_upgrade_and_rollback_from_fifth_release() {
    detach::upgrade_and_roll_back(FIFTH);
}

#[test]
fn holds_and_surges_survive_upgrade_and_rollback_from_sixth_release() {
    upgrade_and_roll_back(SIXTH, "is unschedulable");
}

#[test]
fn plans_snapshots_and_baselines_are_compatible_with_sixth_release() {
    exchange_plans_snapshots_and_baselines(SIXTH);
}

#[test]
fn concurrent_commands_with_several_nodes_survive_upgrade_and_rollback_from_sixth_release() {
    commands::upgrade_and_roll_back_concurrent_commands(SIXTH);
}

#[test]
fn min_ready_seconds_is_restored_after_upgrade_and_rollback_from_sixth_release() {
    restarts::upgrade_and_roll_back(SIXTH);
}

#[test]
fn detached_pods_survive_upgrade_and_rollback_from_sixth_release() {
    detach::upgrade_and_roll_back(SIXTH);
}

#[test]
fn holds_and_surges_survive_upgrade_and_rollback_from_seventh_release() {
    upgrade_and_roll_back(SEVENTH, "is unschedulable");
}

#[test]
fn plans_snapshots_and_baselines_are_compatible_with_seventh_release() {
    exchange_plans_snapshots_and_baselines(SEVENTH);
}

#[test]
fn concurrent_commands_with_several_nodes_survive_upgrade_and_rollback_from_seventh_release() {
    commands::upgrade_and_roll_back_concurrent_commands(SEVENTH);
}

#[test]
fn min_ready_seconds_is_restored_after_upgrade_and_rollback_from_seventh_release() {
    restarts::upgrade_and_roll_back(SEVENTH);
}

#[test]
fn detached_pods_survive_upgrade_and_rollback_from_seventh_release() {
    detach::upgrade_and_roll_back(SEVENTH);
}
