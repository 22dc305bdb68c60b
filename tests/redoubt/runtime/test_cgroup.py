"""The limit and the memory of a cgroup are found in each layout that hosts and containers use."""

from contextlib import closing

import pytest

from redoubt.runtime.system.cgroup import Cgroup

STATISTICS_1 = "cache 900\nrss 1\ntotal_cache 9000\ntotal_rss 100\ntotal_rss_huge 50\ntotal_shmem 20\n"
STATISTICS_2 = (
    "anon 100\nfile 9000\nkernel 700\npagetables 4\nsock 6\nshmem 10\nslab_reclaimable 600\nanon_thp 5\n"
)
LAYOUTS = {
    "v1 host": ("4:memory:/pods/a\n0::/\n", "memory/pods/a", "memory.limit_in_bytes", STATISTICS_1),
    "v1 container": ("4:cpu,memory:/pods/a:b\n", "memory", "memory.limit_in_bytes", STATISTICS_1),
    "v2 host": ("0::/system.slice/a.service\n", "system.slice/a.service", "memory.max", STATISTICS_2),
    "v2 container": ("0::/\n", "", "memory.max", STATISTICS_2),
}


@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_limit_is_read_again_after_a_resize_and_the_page_cache_does_not_count(tmp_path, layout):
    membership, path, limit_name, statistics = LAYOUTS[layout]
    directory = tmp_path / "sys/fs/cgroup" / path
    directory.mkdir(parents=True)
    (tmp_path / "proc/self").mkdir(parents=True)
    (tmp_path / "proc/self/cgroup").write_text(membership)
    (directory / "memory.stat").write_text(statistics)
    (directory / limit_name).write_text("268435456\n")
    with closing(Cgroup(str(tmp_path))) as cgroup:
        assert (cgroup.limit_bytes(), cgroup.unreclaimable_bytes()) == (268_435_456, 120)
        for text, limit in (("536870912\n", 536_870_912), ("max\n", 0), ("9223372036854771712\n", 0)):
            (directory / limit_name).write_text(text)
            assert cgroup.limit_bytes() == limit


def test_without_a_cgroup_there_is_no_limit(tmp_path):
    with closing(Cgroup(str(tmp_path))) as cgroup:
        assert (cgroup.limit_bytes(), cgroup.unreclaimable_bytes()) == (0, 0)


@pytest.mark.parametrize(
    ("limits", "expected"),
    [
        ({"a/memory.max": 5000}, (5000, 300)),
        ({"a/memory.max": 5000, "a/b/c/memory.max": 6000}, (5000, 300)),
        ({"a/memory.max": 5000, "a/b/c/memory.max": 4000}, (4000, 100)),
        ({"a/b/memory.max": 4000, "a/b/c/memory.max": 4000}, (4000, 200)),
        ({"a/b/c/memory.high": 3000, "a/b/c/memory.max": 4000}, (3000, 100)),
        ({"a/b/memory.high": 3000, "a/b/c/memory.max": 4000}, (3000, 200)),
    ],
)
def test_the_lowest_limit_applies_with_the_memory_of_its_cgroup(tmp_path, limits, expected):
    mount = tmp_path / "sys/fs/cgroup"
    (mount / "a/b/c/without-controller").mkdir(parents=True)
    (tmp_path / "proc/self").mkdir(parents=True)
    (tmp_path / "proc/self/cgroup").write_text("0::/a/b/c/without-controller\n")
    for path, size in (("a", 300), ("a/b", 200), ("a/b/c", 100)):
        for name, text in (("stat", f"anon {size}"), ("max", "max"), ("high", "max")):
            (mount / path / f"memory.{name}").write_text(text)
    with closing(Cgroup(str(tmp_path))) as cgroup:
        assert cgroup.is_version_2 and cgroup.limit_bytes() == 0
        for name, limit in limits.items():
            (mount / name).write_text(str(limit))
        assert (cgroup.limit_bytes(), cgroup.unreclaimable_bytes()) == expected
