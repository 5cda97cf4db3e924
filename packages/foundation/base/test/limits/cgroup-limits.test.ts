/** Tests `readResourceLimits` on simulated cgroup hierarchies. */
import t from 'tap';
import { readResourceLimits } from '../../dist/limits/cgroup-limits.js';

const machine = { cores: 16, totalBytes: 64_000, freeBytes: 50_000 };
const unlimited = { cores: 16, memoryLimitBytes: Infinity, availableBytes: 50_000 };
const v2 = { '/proc/self/cgroup': '0::/a/b/c', '/proc/self/mountinfo': '1 0 0:1 / /cg rw - cgroup2 cgroup2 rw' };
const v1 = {
  '/proc/self/cgroup': '3:cpuset:/\n2:cpu,cpuacct:/a/b\n1:memory:/m/n\n0::/',
  '/proc/self/mountinfo': [
    '1 0 0:1 / /cpu rw - cgroup cgroup rw,cpu,cpuacct',
    '2 0 0:2 / /mem rw - cgroup cgroup rw,memory',
    '3 0 0:3 / /unified rw - cgroup2 cgroup2 rw',
  ].join('\n'),
};

const cases: readonly (readonly [string, Readonly<Record<string, string>>, object])[] = [
  ['a system without cgroups', {}, {}],
  ['v2 without limits', { ...v2, '/cg/a/b/c/cpu.max': 'max 100000', '/cg/a/b/c/memory.max': 'max' }, {}],
  [
    'a quota of a v2 ancestor',
    { ...v2, '/cg/a/cpu.max': '75000 50000', '/cg/a/b/c/cpu.max': '800000 100000' },
    { cores: 1.5 },
  ],
  [
    'a quota between two looser ones',
    { ...v2, '/cg/a/cpu.max': '4 1', '/cg/a/b/cpu.max': '2 1', '/cg/a/b/c/cpu.max': '3 1' },
    { cores: 2 },
  ],
  [
    'a v2 ancestor that its other children have nearly filled',
    {
      ...v2,
      '/cg/a/b/memory.max': '4000',
      '/cg/a/memory.max': '9000',
      '/cg/a/memory.current': '8800',
      '/cg/a/memory.stat': 'anon 1\ninactive_file 300',
    },
    { memoryLimitBytes: 4000, availableBytes: 500 },
  ],
  ['memory.high', { ...v2, '/cg/a/memory.high': '3000' }, { memoryLimitBytes: 3000, availableBytes: 3000 }],
  [
    'the root of a cgroup namespace',
    { ...v2, '/proc/self/cgroup': '0::/', '/cg/cpu.max': '200000 100000' },
    { cores: 2 },
  ],
  [
    'v1 without limits',
    {
      ...v1,
      '/cpu/a/cpu.cfs_quota_us': '-1',
      '/cpu/a/cpu.cfs_period_us': '100000',
      '/mem/m/memory.limit_in_bytes': '9223372036854771712',
    },
    {},
  ],
  [
    'limits of v1 ancestors',
    {
      ...v1,
      '/cpu/a/cpu.cfs_quota_us': '200000',
      '/cpu/a/cpu.cfs_period_us': '100000',
      '/mem/m/memory.limit_in_bytes': '2000',
      '/mem/m/memory.usage_in_bytes': '1500',
      '/mem/m/memory.stat': 'inactive_file 1\ntotal_inactive_file 100',
    },
    { cores: 2, memoryLimitBytes: 2000, availableBytes: 600 },
  ],
  [
    'a v1 container that sees only its own cgroup',
    {
      ...v1,
      '/proc/self/mountinfo': '2 0 0:2 /m/n /mem rw - cgroup cgroup rw,memory',
      '/mem/memory.stat': 'hierarchical_memory_limit 700',
    },
    { memoryLimitBytes: 700, availableBytes: 700 },
  ],
  [
    "a mount of somebody else's cgroup",
    { ...v2, '/proc/self/mountinfo': '1 0 0:1 /other /cg rw - cgroup2 none rw', '/cg/memory.max': '1' },
    {},
  ],
];

t.test('readResourceLimits returns the tightest limits of all cgroups above the process', async (t) => {
  for (const [name, files, expected] of cases)
    t.strictSame(
      readResourceLimits({ read: (path) => files[path] ?? '', machine }),
      { ...unlimited, ...expected },
      name,
    );
});
