/** These tests check that a small, hostile compose file cannot make the loader use unbounded time or memory. */
import t from 'tap';
import { loadProject, translate } from '@flotilla/compose/project';

const times = (count: number, item: (index: number) => string): string[] =>
  Array.from({ length: count }, (_, index) => item(index));
const web = (keys: string): string => `services: {web: {image: i, ${keys}}}`;
const services = (count: number, keys: (index: number) => string): string =>
  `services: {${times(count, (i) => `s${i}: {${keys(i)}}`).join()}}`;

const hostile: Readonly<Record<string, readonly [files: Record<string, string>, message: RegExp]>> = {
  'loadProject rejects a chain of files that each include the next file twice': [
    {
      ...Object.fromEntries(times(30, String).map((n, i) => [n, `include: [./${i + 1}, ./${i + 1}]`])),
      '30': web(''),
      'compose.yaml': 'include: [./0]',
    },
    /expands without bound|too large after its aliases/,
  ],
  'loadProject rejects nested YAML aliases that multiply a long string': [
    {
      'compose.yaml': [
        `x-0: &a0 ${'a'.repeat(50_000)}`,
        ...times(4, (i) => `x-${i + 1}: &a${i + 1} [${times(9, () => `*a${i}`).join()}]`),
      ].join('\n'),
    },
    /expands without bound|too large after its aliases/,
  ],
  'loadProject rejects a .env variable that repeatedly doubles in size': [
    { 'compose.yaml': web(''), '.env': `A=a\n${'A=$A$A\n'.repeat(40)}` },
    /\.env:\d+: A: .*more than 1 MiB/,
  ],
  'loadProject rejects port ranges that expand to millions of ports': [
    { 'compose.yaml': web(`ports: [${times(200, (i) => `"127.0.0.${i}::1-65535"`).join()}]`) },
    /ports.*expands without bound/,
  ],
  'loadProject rejects an endless env_file such as /dev/zero': [
    { 'compose.yaml': web('env_file: /dev/zero') },
    /env_file: .*larger than 4 MiB/,
  ],
  'loadProject rejects an env_file that repeats a long variable thousands of times': [
    {
      'compose.yaml': web('env_file: e'),
      e: `A=a\n${'A=$A$A\n'.repeat(19)}${times(5000, (i) => `B${i}=$A\n`).join('')}`,
    },
    /expands without bound|too large after its aliases/,
  ],
  'loadProject rejects a large env_file that a thousand services read': [
    { 'compose.yaml': services(1000, () => 'image: i, env_file: e'), e: '#'.repeat(1 << 20) },
    /expands without bound|too large after its aliases/,
  ],
  'loadProject rejects a large service that a thousand services extend': [
    {
      'compose.yaml': services(1000, (i) =>
        i === 0 ? `image: i, command: [${times(5000, String).join('a,')}a]` : 'extends: s0',
      ),
    },
    /expands without bound|too large after its aliases/,
  ],
  'loadProject rejects a chain of 500 extends': [
    { 'compose.yaml': services(500, (i) => `extends: s${i + 1}`) },
    /nested too deeply/,
  ],
  'loadProject rejects a dependency chain of more than 1000 services': [
    { 'compose.yaml': services(1001, (i) => `depends_on: [s${i + 1}]`) },
    /more than 1000 services/,
  ],
};

for (const [name, [files, message]] of Object.entries(hostile)) {
  await t.test(name, async (t) => {
    const load = () => loadProject({ cwd: t.testdir(files), env: {}, name: 'shop', warn: () => undefined });
    t.throws(load, { code: 'COMPOSE_INVALID', message });
  });
}

await t.test(
  'loading and translating a compose file with keys named __proto__ and constructor does not pollute Object.prototype',
  async (t) => {
    const keys = '{__proto__: x, constructor: y}';
    const cwd = t.testdir({
      'compose.yaml': `x-a: {__proto__: {polluted: 1}}
services:
  __proto__: {image: i, environment: ${keys}, labels: ${keys}, env_file: e, volumes: ['__proto__:/a']}
  constructor: {extends: __proto__, networks: {__proto__: {aliases: [polluted]}}}
volumes: {__proto__: {labels: {polluted: a}}}
networks: {__proto__: {}}`,
      e: '__proto__=z',
    });
    const before = Object.getOwnPropertyNames(Object.prototype);
    const project = loadProject({ cwd, env: {}, name: 'shop', warn: () => undefined });
    t.same([...translate(project, { sharesFiles: true }).services.keys()].sort(), ['__proto__', 'constructor']);
    t.same(Object.getOwnPropertyNames(Object.prototype), before);
  },
);
