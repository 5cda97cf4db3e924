/** Tests how differences between Compose histories are found and shrunk. */
import t from 'tap';
import { type History, compose, describeStep } from './history.ts';
import { shrink } from './shrink.ts';
import { type Snapshot, compareStep, isAcceptable } from './view.ts';

const history: History = {
  services: { db: { named: true, port: 0 }, web: { scale: 2 } },
  steps: ['up -d', 'stop', 'restart'].map(compose),
};
const plain: Snapshot = { status: 0, messages: '', ps: '', logs: '', ports: [], starts: [], running: [] };
const reporting = (fields: string): Partial<Snapshot> => ({ running: [`SERVICE=db\n${fields}`] });
const starting = (marks: string): Partial<Snapshot> => ({ starts: [`SERVICE=db\nanonymous=${marks}`] });
const named = (now: string, first: string) => reporting(`hostname=${now}\nHOSTNAME=${now}\nfirstHostname=${first}`);

const cases: readonly [string, docker: readonly Partial<Snapshot>[], flotilla: Partial<Snapshot>, string][] = [
  ['the wording of messages is ignored', [{ messages: 'Started' }], {}, ''],
  ['generated hostnames are alike', [named('a', 'a')], named('b', 'b'), ''],
  ['a hostname must last', [named('a', 'a')], named('c', 'b'), 'running[db].hostname'],
  ['a field on which Docker disagrees with itself is ignored', [{ status: 1 }, { status: 2 }], {}, ''],
  ['a missing log counts', [{ logs: 'db-1  | start@0' }], {}, 'logs[db-1]'],
  ['a missing replica counts once', [reporting('started=0\nlayer=db@0')], {}, 'running[db].started'],
  ['a false success is unacceptable', [{ status: 1 }], {}, 'unacceptable status'],
  ['a lost file is unacceptable', [reporting('named=db@0')], reporting('named='), 'unacceptable running[db].named'],
  ['only Docker may lose a volume', [starting('image')], starting('image db@0'), 'starts[db].anonymous'],
  ['a lost volume is unacceptable', [starting('image db@0')], starting('image'), 'unacceptable starts[db].anonymous'],
];

for (const [title, docker, flotilla, expected] of cases) {
  await t.test(`when Compose histories are compared, ${title}`, async (t) => {
    const traces = docker.map((one) => [{ ...plain, ...one }]);
    const found = compareStep(history, traces, { snapshot: { ...plain, ...flotilla }, step: 0 });
    t.equal(found.map((one) => (isAcceptable(one) ? one.path : `unacceptable ${one.path}`)).join(), expected);
  });
}

await t.test('shrinking a history leaves only the steps and settings that its difference needs', async (t) => {
  const differs = ({ services, steps }: History) => services.db?.named && steps.map(describeStep).includes('restart');
  const small = await shrink(history, async (candidates) => candidates.filter(differs));
  t.equal(JSON.stringify(small), JSON.stringify({ services: { db: { named: true } }, steps: [compose('restart')] }));
});
