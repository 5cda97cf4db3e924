/**
 * Tests the list of accepted differences from Kubernetes: what a pattern matches, which patterns are rejected as too
 * broad, and when the list fails a run.
 */
import t from 'tap';
import { type Observation, allowedCount, createTally, parsePatterns, readPatterns } from './accepted.ts';

function parse(...rows: readonly string[]) {
  const table = ['| kinds | difference | on | at most | why |', '| --- | --- | --- | --- | --- |', ...rows].join('\n');
  return parsePatterns(
    `## Before\n\n| other | table |\n\n### Accepted\n\nText.\n\n${table}\n\n### After\n\n| other | table |`,
    'Accepted',
  );
}

const nodePort =
  '| Service | `rejects spec.ports[].nodePort *` | `dry-run create*`, `dry-run update*` | 1 % | a reason with `code` |';
const seen: Observation = {
  kind: 'Service',
  difference: 'rejects spec.ports[].nodePort Invalid',
  on: 'dry-run update: .spec = {}',
};

t.test(
  'a row in the table of accepted differences from Kubernetes covers an observed difference only if its kind, request and full description all match',
  async (t) => {
    const matches = (row: string, change: Partial<Observation>) => parse(row)[0]?.matches({ ...seen, ...change });
    const cases: [Partial<Observation>, boolean][] = [
      [{}, true],
      [{ on: 'dry-run create' }, true],
      [{ difference: 'rejects spec.ports[].nodePort Duplicate' }, true],
      [{ kind: 'ServiceCIDR' }, false],
      [{ on: 'update: "dry-run update"' }, false],
      [{ difference: 'rejects spec.ports[].nodePort' }, false],
      [{ difference: 'rejects specXports[].nodePort Invalid' }, false],
      [{ difference: 'message rejects spec.ports[].nodePort Invalid' }, false],
    ];
    for (const [change, expected] of cases) t.equal(matches(nodePort, change), expected, JSON.stringify(change));
    const ofKinds = (kinds: string) =>
      ['Pod', 'Job', 'Secret'].map((kind) => matches(`| ${kinds} | \`rejects *nodePort*\` | | 1 % | |`, { kind }));
    t.strictSame(ofKinds('any'), [true, true, true]);
    t.strictSame(ofKinds('Pod, workloads'), [true, true, false]);
  },
);

t.test(
  'parsePatterns rejects an incomplete or overly broad row in the table of accepted differences from Kubernetes',
  async (t) => {
    const cases: [string, RegExp][] = [
      ['| | `rejects spec.type Invalid` | | 1 % | |', /must list its kinds/],
      ['| Resource* | `rejects spec.type Invalid` | | 1 % | |', /must list its kinds/],
      ['| Pod | rejects spec.type Invalid | | 1 % | |', /exactly one difference/],
      ['| Pod | `rejects spec.type`, `rejects spec.port` | | 1 % | |', /exactly one difference/],
      ['| Pod | `* at an empty collection` | | 1 % | |', /must name a field or a message/],
      ['| any | `rejects *` | `*podCertificate*` | 1 % | |', /must name a field or a message/],
      ['| any | `code 4* for 500 *` | | 1 % | |', /must name a field or a message/],
      ['| Pod | `object changes *` | | 1 % | |', /must name a field or a message/],
      ...['', '0 %', '101 %', 'a few'].map((share): [string, RegExp] => [
        `| Pod | \`rejects spec.type\` | | ${share} | |`,
        /must have a maximum share/,
      ]),
    ];
    for (const [row, message] of cases) t.throws(() => parse(row), { message }, row);
    t.throws(() => parsePatterns('', 'Accepted'), { message: 'has no section "Accepted"' });
  },
);

t.test(
  'the differential test reports a row in the table of accepted differences from Kubernetes if no hand-written test case reproduces that difference',
  async (t) => {
    const tally = createTally(parse(nodePort));
    t.equal(tally.accept(seen, { case: 1, step: 1 }), true);
    t.equal(tally.accept({ ...seen, kind: 'Pod' }, 'witness'), false);
    t.match(tally.describeUnwitnessed(), [
      /^No witness matches the pattern Service `rejects spec.ports\[\].nodePort \*` on `dry-run create/,
    ]);
    t.equal(tally.accept(seen, 'witness'), true);
    t.strictSame(tally.describeUnwitnessed(), []);
  },
);

t.test(
  'allowedCount, which limits how often a known difference from Kubernetes may occur, allows a smaller relative margin for a larger sample',
  async (t) => {
    t.strictSame(
      [0, 1000, 100_000, 10_000_000].map((size) => allowedCount(0.001, size)),
      [2, 6, 132, 10_302],
    );
  },
);

t.test(
  'the differential test reports when random requests hit a known difference from Kubernetes more often than its declared maximum frequency',
  async (t) => {
    /**
     * Simulates a run of 100 requests, of which at most 6 may match `nodePort`, a pattern for an accepted difference
     * from Kubernetes. Each argument is the number of matching requests in one test case. Returns the errors about too
     * many matches.
     */
    const excessesAfter = (...matchesPerCase: readonly number[]) => {
      const tally = createTally(parse(nodePort));
      for (const [index, count] of matchesPerCase.entries()) {
        for (let step = 0; step < count; step++) {
          for (const origin of ['witness', { case: index, step }, { case: index, step }] as const)
            tally.accept(seen, origin);
        }
      }
      return tally.describeExcesses(100);
    };
    t.strictSame(excessesAfter(1, 1, 1, 1, 1, 1), [], 'neither witnesses nor a second difference of one request count');
    t.match(excessesAfter(1, 1, 1, 1, 1, 1, 1), [/^The pattern Service .* covers 7 of 100, and its share allows 6\.$/]);
    t.strictSame(excessesAfter(5, 30), [], 'one unlucky case counts as one request');
    t.equal(excessesAfter(6, 30).length, 1);
  },
);

t.test(
  'the tables of accepted differences from Kubernetes in test/differential/accepted.md are valid and not empty',
  async (t) => {
    for (const subject of ['requests', 'histories', 'pod life cycles'])
      t.ok(readPatterns(`Accepted differences in ${subject}`).length > 0, subject);
  },
);
