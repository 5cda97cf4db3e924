/** A small compose file cannot cost much more than its size. */
import t from 'tap';
import { loadProject } from '@flotilla/compose/project';

const times = (count: number, item: (index: number) => string): string[] =>
  Array.from({ length: count }, (_, index) => item(index));
const web = (keys: string): string => `services: {web: {image: i, ${keys}}}`;
const services = (count: number, keys: (index: number) => string): string =>
  `services: {${times(count, (i) => `s${i}: {${keys(i)}}`).join()}}`;

const hostile: Readonly<Record<string, readonly [files: Record<string, string>, message: RegExp]>> = {
  'files that include the next one twice': [
    {
      ...Object.fromEntries(times(30, String).map((n, i) => [n, `include: [./${i + 1}, ./${i + 1}]`])),
      '30': web(''),
      'compose.yaml': 'include: [./0]',
    },
    /expands without bound/,
  ],
  'aliases of a long text': [
    {
      'compose.yaml': [
        `x-0: &a0 ${'a'.repeat(50_000)}`,
        ...times(4, (i) => `x-${i + 1}: &a${i + 1} [${times(9, () => `*a${i}`).join()}]`),
      ].join('\n'),
    },
    /expands without bound/,
  ],
  'a variable that doubles': [
    { 'compose.yaml': web(''), '.env': `A=a\n${'A=$A$A\n'.repeat(40)}` },
    /\.env:\d+: A: .*more than 1 MiB/,
  ],
  'ranges of ports': [
    { 'compose.yaml': web(`ports: [${times(200, (i) => `"127.0.0.${i}::1-65535"`).join()}]`) },
    /ports.*expands without bound/,
  ],
  'a file without an end': [{ 'compose.yaml': web('env_file: /dev/zero') }, /env_file: .*larger than 4 MiB/],
  'a long chain of extends': [{ 'compose.yaml': services(500, (i) => `extends: s${i + 1}`) }, /nested too deeply/],
  'a long chain of dependencies': [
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
