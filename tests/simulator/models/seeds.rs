//! Every seed that has failed, and a few small worlds. The test binary `simulation` runs many more.
//!
//! A seed soon stops reproducing its failure, so each cause also has a directed test.

use simulator::sim::{self, World};

#[test]
fn a_few_small_worlds_violate_no_invariant() {
    run_all((10_000..10_200).map(|seed| (World::small(seed), seed)));
}

#[test]
fn seeds_that_have_failed_pass() {
    run_all(FAILED.iter().copied());
}

fn run_all(runs: impl Iterator<Item = (World, u64)>) {
    let failures = runs.filter_map(|(world, seed)| sim::run(world.plan(seed), false).err());
    let failures = Vec::from_iter(failures.map(|failure| failure.to_string()));
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

const FAILED: &[(World, u64)] = &[
    // A full owner dropped the two events that it needed to take over from a paused proposer.
    (World::FullDisks, 149_216_227_691_315),
    // A bucket was decided between the end of one change of the ring and the start of the next.
    (World::Large, 194),
    // A retry ended its key's life, and returned its count without the other fields.
    (World::Lifetimes, 40_512_385),
    // A read pulled a late attempt without the late attempt that it had overwritten.
    (World::Duplicates, 1_401),
    // A deposed proposer returned a later state for a write that it did not call repeated.
    (World::FullDisks, 3_755),
    // An increment that had expired while it waited returned its counter without the other fields.
    (World::Lifetimes, 4_631),
    // A paused proposer returned the count of a later intent.
    (World::Contests, 321_023_650),
    // Wiped disks lost a deleted increment, after an owner had cancelled its late attempt.
    (World::Duplicates, 29_666),
    // The last two owners claimed seven terms in lockstep.
    (World::Proposers, 281_047_095_115_916),
    // A write waited three times for a killed owner.
    (World::Proposers, 101_458_897_546_798),
    // Two cuts of a log left a majority of full owners behind.
    (World::FullDisks, 101_458_897_554_677),
    // A session read a version at an owner in a full sync, and then missed it at another owner.
    (World::Duplicates, 190_762_579_409_760),
    // A node with a slow disk truncated a few events, and both healthy owners had to copy from it.
    (World::Large, 2_243_710_615_782),
    // A delete left an attempt that had overwritten the first attempt of a deleted add.
    (World::Duplicates, 148_466_238_642_644),
    // A node compared no rows any more after it had become the only owner of a vnode.
    (World::Large, 253_152_612_254_190),
    // All nodes but an isolated new owner lost their disks, and forgot the change of the ring.
    (World::Large, 152_394_611_491_011),
    // A full sync left a context in a cleared row above a gap, and no pass came back for it.
    (World::Duplicates, 90_265_687_241_764),
    // The check wanted the dot of a reset from a read that rightly omitted the reset share.
    (World::Duplicates, 239_448_120_230_705),
    // Two late attempts in a row removed the later add that the first of them had overwritten.
    (World::Duplicates, 209_940_377_636_889),
    // A read used the uncorrected copy of a bounded counter's row, and counted an add twice.
    (World::Duplicates, 209_940_377_645_605),
    // A share carried a truncated attempt without its record, and its owner then lost the disk.
    (World::Duplicates, 279_603_317_135_795),
    // An owner confirmed a retry in an emptied bucket, because the write had two applications.
    (World::Large, 200_944_682_860_939),
    // A node whose disk no decision had named was expected to count for a new n at once.
    (World::Large, 200_944_682_860_935),
    // Calls timed out sooner than a starved proposer in a cluster with regions could answer.
    (World::Large, 184_487_909_392_756),
    // A delete with the context of a retried add left the attempt that had overwritten another.
    (World::Duplicates, 89_014_843_998_761),
    // A node outside the ring delivered a sloppy attempt after its record had expired.
    (World::Large, 117_081_757_581_502),
    // The operator gave up a node that another owner needed to catch up, and accepted no loss.
    (World::Large, 112_561_463_755_003),
    // Deletes waited for a pull from an owner whose disk was stalled.
    (World::Large, 169_304_767_267_754),
    // A read gave up on its pulls, and showed a deleted attempt.
    (World::Duplicates, 38_324_108_201_608),
    (World::Duplicates, 38_324_108_210_401),
    // A late attempt stayed in place of a version that was cleared, but not purged.
    (World::Duplicates, 120_641_142_916_467),
    // With n = 1, a restored node answered for a key that had moved since the copy.
    (World::Large, 142_237_486_284_874),
    // Owners took a truncated proposal for lost, and voted without its record.
    (World::FullDisks, 206_146_926_296_917),
    // An end returned at an owner that had missed the abandoned attempt which overwrote it.
    (World::Lifetimes, 160_818_596_426_372),
    // A clear did not find an alias whose event was trimmed.
    (World::Duplicates, 256_844_647_045_884),
    // A part of a write with a reused id was taken for an attempt of the other write.
    (World::Lifetimes, 228_069_331_904_870),
    // A write joined the lifetime of a deleted key, whose removal its owner had missed.
    (World::FullDisks, 228_069_331_900_097),
    // The checks did not know that the context of an old read can be refused.
    (World::Lifetimes, 228_069_331_916_793),
    (World::Lifetimes, 29_992_756_856_033),
    // The checks were too strict: about an offer that was removed between two attempts of another,
    // and about a cancellation that a reset has made void.
    (World::Duplicates, 29_992_756_842_145),
    (World::Duplicates, 29_992_756_846_949),
    // An owner with a part of a batch confirmed its retry.
    (World::Duplicates, 93_108_510_148_105),
    // The delete of a register uncovered an older value.
    (World::Duplicates, 93_108_510_147_701),
    // A share came from a long backlog without the event of its duplicate increment.
    (World::Duplicates, 45_607_743_785_649),
    // A read left out the only owner with the cancellation of a duplicate.
    (World::Duplicates, 62_388_187_841_884),
    // The checks did not know that full owners with a long backlog stop voting.
    (World::FullDisks, 233_583_261_469_237),
    // The checks were too strict: about an expired key beside a disk that outlasts every call,
    // about damage that is found late, and about a watch that asks a dead node in every round.
    (World::Large, 149_518_882_177_025),
    (World::Large, 192_738_440_118_277),
    (World::Large, 31_287_972_134_924),
    // A full disk pulled one key, and got the row of another key without all of its events.
    (World::Large, 122_222_691_024_900),
    // A backup counted the duplicate spend of a node that had left.
    (World::Large, 122_222_691_025_170),
    // The simulated backup asked for an n whose only bucket was gone.
    (World::Large, 232_894_148_182_342),
    // Both healthy owners copied from the sick owner, which had cut its log.
    (World::Large, 181_599_993_950),
    // An expired key waited for an owner whose hanging disk made it count as absent.
    (World::Large, 976),
    // A clear with an old context spared a duplicate beyond its first rows.
    (World::Duplicates, 209_671_953_391_509),
    // A full node refused a delete that had waited for consents.
    (World::Large, 207_310_037_254_163),
    // A vnode caught up in the same batch as a poll.
    (World::Large, 9_800_832),
    // A vnode restarted in the same batch as an event.
    (World::Large, 9_313_344),
    // Five of nine owners remained in three regions, and all got commands at once.
    (World::Large, 11_660_884),
    // The first attempt of a write joined an old lifetime, and the retry opened a new one.
    (World::Large, 247_969_708_180_434),
    (World::Lifetimes, 277_520_608_208_150),
    // An old context covered one of two applications of a put.
    (World::Duplicates, 2_191),
    // A write told its time to live by a clock that was not confirmed.
    (World::Lifetimes, 151_227_045_773_892),
    (World::Lifetimes, 151_227_045_775_391),
    // A pulled row kept a context that no log entry settled.
    (World::Duplicates, 151_227_045_775_126),
    (World::Duplicates, 4_064),
    // A delete removed one attempt of a write, and left another that had overwritten a version.
    (World::Duplicates, 700_007_040),
    // A creation left the lifetime of the deleted key, and reported its end.
    (World::Lifetimes, 169_514_688_061_811),
    // A strong key reached a new proposer without the record of its write.
    (World::Proposers, 51_015_628_097_298),
    // A write left out its state, but told a time to live by an unconfirmed clock.
    (World::Lifetimes, 51_015_628_099_851),
    // A shard without vnodes believed its wrong clock.
    (World::Large, 223_395_829_252_143),
    (World::Large, 223_395_829_252_146),
    // Owners left out the rows of a large key by the coordinator's unconfirmed clock.
    (World::Large, 741),
    // A late reply replaced the one that had the event of a session.
    (World::Large, 822),
    // A paused owner carried out a write of an interrupted restore after it had reported its clock.
    (World::Jobs, 221_368_968_348_339),
    // A vnode that restarted during a sync never trimmed its log.
    (World::Duplicates, 105_192_105_117_342),
    // A scrub compared stored rights with those that a read had corrected.
    (World::Large, 174_016_622_428_192),
    // The checks did not know two limits of late attempts: at disks without a reserve, and beside a
    // concurrent offer.
    (World::FullDisks, 51_015_628_107_537),
    (World::Lifetimes, 51_015_628_102_031),
    // The checks were too strict: about a small error of a clock, about a region with one owner,
    // and about a truncated attempt on a lost disk.
    (World::Lifetimes, 169_514_688_059_996),
    (World::Large, 127_127_063_429_254),
    (World::Duplicates, 169_514_688_061_701),
    // The check of backups read by a node's own clock, which had jumped.
    (World::Large, 153),
    // The checks did not know that a lone owner times a write with w = 1 by its own clock.
    (World::Large, 540),
];
