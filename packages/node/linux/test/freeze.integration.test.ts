/** Tests that a freeze stops real processes without a signal, and always ends. */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createDirectory } from '@flotilla/base/test/support/bench';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import {
  type Cgroup,
  childCgroup,
  createCgroup,
  listChildProcesses,
  mayManageCgroup,
  moveToCgroup,
  readCgroupFile,
  readProcessCgroup,
  removeCgroup,
  thawRecorded,
  whileFrozen,
  writeCgroupFile,
} from '../dist/index.js';
import { readProcFile } from '../dist/process-table.js';

const { skip } = needs('Linux');
const freezers = (skip ? [] : readProcessCgroup('self'))
  .filter((one) => (one.version === 2 || one.controllers.includes('freezer')) && mayManageCgroup(one))
  .map((one): Cgroup => [one]);

/** Starts a writer that exits on SIGCONT, as runit does. */
async function startContainer(t: Test, parent: Cgroup) {
  const [directory, id] = [createDirectory(t), randomUUID()];
  const [cgroup, log, record] = [childCgroup(parent, id), join(directory, 'log'), join(directory, 'frozen')];
  const script = `$SIG{CONT} = sub { exit }; open F, '>', 'log'; syswrite STDOUT, 1; syswrite F, 1 until select undef, undef, undef, 0.002`;
  const child = spawn('perl', ['-e', script], { cwd: directory });
  const pid = child.pid ?? 0;
  const setFrozen = (isFrozen: boolean): void => {
    writeCgroupFile(cgroup, 'freezer.state', isFrozen ? 'FROZEN' : 'THAWED');
    writeCgroupFile(cgroup, 'cgroup.freeze', Number(isFrozen));
  };
  t.teardown(() => {
    setFrozen(false);
    child.kill('SIGKILL');
    return until(() => removeCgroup(cgroup));
  });
  await once(child.stdout, 'data');
  createCgroup(cgroup);
  moveToCgroup(cgroup, pid);
  const containers = [{ id, roots: [pid] }];
  const isFrozen = (): boolean =>
    cgroup.length > 0
      ? /FROZEN|frozen 1/.test(readCgroupFile(cgroup, 'freezer.state') + readCgroupFile(cgroup, 'cgroup.events'))
      : /\) [Tt] /.test(readProcFile(`/proc/${pid}/stat`) ?? '');
  return {
    record,
    isFrozen,
    freeze: (work: () => Promise<unknown>) => whileFrozen(containers, record, work),
    pause: () => (cgroup.length > 0 ? setFrozen(true) : child.kill('SIGSTOP')),
    async writesAgain(): Promise<void> {
      const { size } = statSync(log);
      await until(() => statSync(log).size > size + 2);
    },
    /** Freezes the container from another process, and returns that process. */
    async freezeElsewhere(): Promise<number> {
      const linux = JSON.stringify(new URL('../dist/index.js', import.meta.url));
      const call = `m.whileFrozen(${JSON.stringify(containers)}, '${record}', () => new Promise(() => console.log()))`;
      const owner = spawn(process.execPath, ['-e', `import(${linux}).then((m) => ${call})`]);
      await once(owner.stdout, 'data');
      return owner.pid ?? 0;
    },
  };
}

for (const parent of [[], ...freezers]) {
  const means = parent[0] ? `cgroup v${parent[0].version}` : 'ptrace';

  await t.test(`a freeze with ${means} sends no signal, and leaves a paused container paused`, { skip }, async (t) => {
    const { freeze, isFrozen, pause, record, writesAgain } = await startContainer(t, parent);
    await freeze(async () => t.ok(isFrozen()));
    await t.resolves(writesAgain());
    t.notOk(existsSync(record));
    pause();
    await until(isFrozen);
    await freeze(async () => undefined);
    t.ok(isFrozen());
  });

  await t.test(`a freeze with ${means} ends if its owner is killed, even with the watchdog`, { skip }, async (t) => {
    const { freezeElsewhere, record, writesAgain } = await startContainer(t, parent);
    process.kill(await freezeElsewhere(), 'SIGKILL');
    await t.resolves(writesAgain());
    const owner = await freezeElsewhere();
    process.kill(owner, 'SIGSTOP');
    for (const pid of [...listChildProcesses(owner), owner]) process.kill(pid, 'SIGKILL');
    thawRecorded(record);
    await t.resolves(writesAgain());
  });
}

await t.test('a freeze ends by itself if its work hangs', { skip }, async (t) => {
  const { freeze, writesAgain } = await startContainer(t, freezers[0] ?? []);
  await t.rejects(
    freeze(() => new Promise(() => undefined)),
    { code: 'FREEZE_EXPIRED' },
  );
  await t.resolves(writesAgain());
});

await t.test('thawRecorded ignores a cgroup that is gone', async (t) => {
  const directory = createDirectory(t);
  const [record, gone] = [join(directory, 'frozen'), join(directory, 'cgroup.freeze')];
  writeFileSync(record, JSON.stringify([gone]));
  thawRecorded(record);
  t.strictSame([existsSync(record), existsSync(gone)], [false, false]);
});
