/** Tests what the commands do with a local cluster whose state has another format. */
import { failure, output } from '../support/flotilla.ts';
import { existsSync, mkdirSync, readdirSync, rmSync, statSync, symlinkSync } from 'node:fs';
import { type StateDirectory, prepareStateDirectory } from '@flotilla/cluster';
import t from 'tap';
import { addCluster, markUp, startProcess } from '../support/clusters.ts';
import { emptyHome, home, project, write } from '../support/home.ts';

t.afterEach(emptyHome);

function addDevelopmentCluster(name: string, base?: string): StateDirectory {
  const state = addCluster(name, base);
  rmSync(state.format);
  write(`${state.root}/brain/brain-1/witness`);
  write(`${state.node('node-1')}/pods/1/etc-hosts`);
  write(`${state.volumes}/pvc-1_shop_db/rows`, '42');
  return state;
}

function listChangeTimes({ root }: StateDirectory): unknown {
  const names = ['.', ...readdirSync(root, { recursive: true, encoding: 'utf8' })];
  return names.map((name) => [name, statSync(`${root}/${name}`).ctimeMs]);
}

const places = {
  "the user's state directory"() {
    const state = addDevelopmentCluster('single');
    write(state.lastStart, { sequence: 1, config: write('old.yaml', 'brain: { members: 1 }') });
    return state;
  },
  "the project's .flotilla"() {
    const state = addDevelopmentCluster('local', `${project}/.flotilla`);
    mkdirSync(`${home}/state/flotilla/clusters`, { recursive: true });
    symlinkSync(state.root, `${home}/state/flotilla/clusters/old`);
    return state;
  },
};

for (const [place, create] of Object.entries(places)) {
  void t.test(
    `a development build's cluster in ${place} is refused unchanged, but can be stopped and destroyed`,
    async (t) => {
      const state = create();
      const expectRefusals = async (...lines: readonly string[]): Promise<void> => {
        const before = listChangeTimes(state);
        for (const line of lines)
          t.match(await failure(line), `The files of its volumes are in ${state.volumes}.`, line);
        t.strictSame(listChangeTimes(state), before);
      };
      await expectRefusals('up --detach', 'kubeconfig --merge');
      t.throws(() => prepareStateDirectory(state), { code: 'STATE_TOO_OLD' });
      markUp(state, { pid: startProcess(t).pid, brainEndpoints: [] });
      await expectRefusals('up --detach', 'status', 'endpoints', 'get pods', 'node add');
      t.match(await output('down'), 'is down');
      t.match(await output('destroy --yes'), 'is destroyed');
      t.notOk(existsSync(state.root));
    },
  );
}

void t.test(
  'state in .flotilla that may have been planted is stopped and destroyed only if its directory is named',
  async (t) => {
    const state = markUp(addDevelopmentCluster('old', `${project}/.flotilla`), { pid: startProcess(t).pid });
    const flags = '--cluster old --state-dir .flotilla/.';
    for (const line of ['up --detach', 'status', 'down', 'destroy --yes'])
      t.match(await failure(line), new RegExp(`are in .flotilla/old/volumes.*${flags}[^]*up --new`), line);
    t.match(await failure('up --detach --adopt'), 'there is none');
    write(process.argv[1] ?? '', "process.on('disconnect', () => process.exit()); process.send({ type: 'ready' });");
    t.match(await output('up --detach --new'), /^Warning: .flotilla\/old is not used/);
    t.match(await output(`down ${flags}`), 'is down');
    await output(`destroy --yes ${flags}`);
    t.notOk(existsSync(state.root));
  },
);

void t.test('a cluster of format 0 that is still running says how to upgrade it, and can be stopped', async (t) => {
  const state = addDevelopmentCluster('single');
  mkdirSync(`${state.node('node-1')}/var-log`);
  markUp(state, { pid: startProcess(t).pid, brainEndpoints: [] });
  const before = listChangeTimes(state);
  for (const line of ['up --detach', 'status', 'get pods'])
    t.match(await failure(line), 'is upgraded at its next start: run `flotilla down` and `flotilla up`', line);
  t.strictSame(listChangeTimes(state), before);
  t.match(await output('down'), 'is down');
});

void t.test('flotilla up refuses a newer format and a damaged format version', async (t) => {
  const { format } = addCluster('single');
  write(format, '2\n');
  t.match(await failure('up --detach'), 'newer Flotilla (format 2; this one reads format 1)');
  for (const text of ['', 'x']) {
    write(format, text);
    t.match(await failure('up --detach'), `${format} is damaged`);
  }
});
