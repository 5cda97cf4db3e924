/**
 * Tests `runNft`, the watch for other programs' nftables changes, and the table keeper, which repairs changed tables.
 */
import { until } from '@flotilla/base/test/support/until';
import { hideProgram, onOwnMachine, sh, standIn } from './support/own-machine.ts';
import { getEventListeners } from 'node:events';
import { closeSync, openSync, writeSync } from 'node:fs';
import t, { type Test } from 'tap';
import { createManualClock, systemClock } from '@flotilla/base';
import { listChildProcesses, createTableKeeper, runNft, tableRemoval, tableReplacement } from '@flotilla/linux';
import { isOwnSender } from '../dist/nftables/nft.js';
import { followTableChanges } from '../dist/nftables/table-changes.js';
import { createRecordingLogger, describeFailure, override } from '@flotilla/base/test/support/bench';

const options = onOwnMachine('nft');

t.test('runNft replaces or removes a table in one transaction, whether or not the table exists', options, async (t) => {
  const chains = (): string[] => sh('nft list chains').match(/chain \w+/g) ?? [];
  await runNft(tableReplacement('ip services', 'chain old {}'));
  await runNft(tableReplacement('ip services', 'chain new {}'));
  t.strictSame(chains(), ['chain new']);
  await t.rejects(runNft(tableReplacement('ip services', 'chain broken { jump absent; }')), {
    code: 'NFT_FAILED',
    message: /^\S+ Error: [^\n]+$/,
  });
  await runNft(tableRemoval('ip services'), ['--check']);
  t.equal(await runNft('list tables'), 'table ip services\n');
  for (let time = 0; time < 2; time++) await runNft(tableRemoval('ip services'));
  t.equal(await runNft('list tables'), '');
});

t.test('runNft throws NFT_FAILED if nft is missing or fails without a message', options, async (t) => {
  const remove = standIn(t, 'nft', 'exit 3');
  t.equal(await describeFailure(runNft('')), 'NFT_FAILED: nft ended with code 3');
  remove();
  hideProgram(t, 'nft');
  const message = 'the program "nft" cannot be started: spawn nft EACCES';
  await t.rejects(runNft(''), { code: 'NFT_FAILED', message, cause: { code: 'EACCES' } });
});

t.test(
  'isOwnSender recognizes the PID of an nft command that this process ran, for 10 s after the command has exited',
  options,
  async (t) => {
    let nowMs = 50_000;
    override(t, systemClock, 'monotonicMs', () => nowMs);
    standIn(t, 'nft', 'echo $$');
    const pid = Number(await runNft(''));
    nowMs += 10_000;
    t.strictSame([isOwnSender(pid), isOwnSender(1)], [true, false]);
    nowMs += 1;
    t.equal(isOwnSender(pid), false);
  },
);

t.test(
  "followTableChanges reports each table that another program changed, but not this process's own changes",
  options,
  async (t) => {
    const stop = new AbortController();
    const reports: unknown[] = [];
    const listener = { ready: () => reports.push('ready'), changed: (table: unknown) => reports.push(table) };
    const following = followTableChanges(listener, stop.signal);
    await until(() => reports.length > 0);
    await runNft('add table ip ours');
    const tables = ['inet a', 'ip b', 'arp c', 'netdev d', 'ip6 e'];
    sh(`nft '${tables.map((table) => `add table ${table}`).join('; ')}; add chain ip b x'`);
    await until(() => reports.length > tables.length);
    stop.abort();
    await following;
    t.strictSame([reports, getEventListeners(stop.signal, 'abort')], [['ready', ...tables], []]);
    sh('nft flush ruleset');
  },
);

t.test('followTableChanges rejects if its helper process exits unexpectedly', options, async (t) => {
  const reports: unknown[] = [];
  const listener = { ready: () => undefined, changed: (table: unknown) => reports.push(table) };
  const follow = () => describeFailure(followTableChanges(listener, new AbortController().signal));
  standIn(t, 'perl', 'echo 0; echo 1 7 filter; echo "bind: no permission" >&2');
  t.equal(await follow(), 'NFT_FAILED: bind: no permission');
  t.strictSame(reports, [undefined, 'bridge filter'], 'a loss of notifications names no table');
  standIn(t, 'perl', 'kill -9 $$');
  t.equal(await follow(), 'NFT_FAILED: the helper process was killed');
});

const workingHelper = 'echo ready; exec cat /run/notifications';

/**
 * Creates a `TableKeeper`, which repairs changed nftables tables. Its helper process is a fake that reports the changes
 * that the test passes to `announce`.
 */
function openKeeper(t: Test, helper = workingHelper) {
  sh('rm -f /run/notifications; mkfifo /run/notifications');
  const pipe = openSync('/run/notifications', 'r+');
  standIn(t, 'perl', helper);
  const [clock, logger] = [createManualClock(), createRecordingLogger()];
  const seen = { problems: [] as (string | undefined)[], otherChanges: 0 };
  const keeper = createTableKeeper({
    onProblem: (problem) => seen.problems.push(problem),
    onOtherTableChange: () => seen.otherChanges++,
    clock,
    logger,
  });
  t.teardown(() => keeper.close().then(() => closeSync(pipe)));

  const add = (name: string, owner: { isOptional?: boolean; shouldExist?: () => boolean } = {}) => {
    const change = async (): Promise<void> => {
      if (table.failure !== undefined) throw new Error(table.failure);
    };
    const rewrite = (): Promise<void> => {
      table.rewrites++;
      return table.write();
    };
    const kept = keeper.add(`ip ${name}`, { ...owner, rewrite });
    const table = { rewrites: 0, failure: undefined as string | undefined, write: () => kept.write(change) };
    return table;
  };

  /**
   * Simulates a notification that the named nftables table has changed, and resolves when `keeper` has read it. Without
   * a name, it simulates a loss of notifications.
   */
  const announce = async (name?: string): Promise<void> => {
    const before = seen.otherChanges;
    writeSync(pipe, name === undefined ? '0\n' : `1 2 ${name}\n1 2 not-kept\n`);
    await until(() => seen.otherChanges > before);
    await clock.advance(0);
  };
  return { keeper, clock, logger, seen, add, announce };
}

const repaired = (table: string, cause: string) => ['warn', 'repaired an nftables table', { table, cause }];

t.test(
  'the nftables table keeper starts watching a table at its first write, and rewrites only the tables that another program changed',
  options,
  async (t) => {
    const before = listChildProcesses(process.pid);
    const { keeper, clock, logger, seen, add, announce } = openKeeper(t);
    const [one, two, unwritten] = [add('one'), add('two'), add('unwritten')];
    t.strictSame([listChildProcesses(process.pid), clock.pending], [before, 0], 'nothing starts earlier');
    await Promise.all([one.write(), two.write()]);
    t.equal(listChildProcesses(process.pid).length, before.length + 1);
    await announce('one');
    await announce('unwritten');
    t.strictSame([one.rewrites, two.rewrites, unwritten.rewrites], [1, 0, 0]);
    t.strictSame(logger.take(), [repaired('ip one', 'another program changed it')]);
    await clock.advance(100);

    await announce();
    const cause = 'changes of other programs may have been missed';
    t.strictSame(logger.take(), [repaired('ip one', cause), repaired('ip two', cause)]);
    await keeper.close();
    t.strictSame([listChildProcesses(process.pid), clock.pending, seen.problems, logger.lines], [before, 0, [], []]);
  },
);

t.test(
  'the nftables table keeper backs off from repairing a table that another program keeps changing, and resets the backoff later',
  options,
  async (t) => {
    const { clock, add, announce } = openKeeper(t);
    // `shouldExist` is false so that the periodic check for missing tables causes no extra repairs.
    const table = add('one', { shouldExist: () => false });
    await table.write();
    /** Checks that the next repair waits for about `limitMs`. Jitter makes the pause up to 20 % shorter. */
    const expectPause = async (limitMs: number): Promise<void> => {
      const before = table.rewrites;
      await announce('one');
      await announce('one');
      let waitedMs = 0;
      for (; table.rewrites === before; waitedMs += limitMs / 10) await clock.advance(limitMs / 10);
      t.ok(waitedMs >= limitMs * 0.7 && waitedMs <= limitMs, `a pause of ${waitedMs} ms, at most ${limitMs}`);
      t.equal(table.rewrites, before + 1);
    };
    await announce('one');
    for (const limitMs of [100, 200, 400, 800, 1600, 2000]) await expectPause(limitMs);
    await clock.advance(6300);
    await announce('one');
    await expectPause(2000);
    await clock.advance(7100);
    await announce('one');
    await expectPause(100);
  },
);

t.test(
  'the nftables table keeper reports a failure to repair a table, logs each distinct reason once, and retries until the repair succeeds',
  options,
  async (t) => {
    const { clock, logger, seen, add, announce } = openKeeper(t);
    const table = add('one');
    await table.write();
    table.failure = 'no memory';
    await announce('one');
    await clock.advance(300);
    table.failure = 'busy';
    await clock.advance(400);
    table.failure = undefined;
    await clock.advance(800);
    const fields = { table: 'ip one', cause: 'another program changed it' };
    t.strictSame(logger.lines, [
      ['error', 'failed to repair an nftables table', { ...fields, reason: 'no memory' }],
      ['error', 'failed to repair an nftables table', { ...fields, reason: 'busy' }],
      repaired(fields.table, fields.cause),
    ]);
    const problem = (reason: string): string => `the nftables table ip one can't be written: ${reason}`;
    t.strictSame([table.rewrites, seen.problems], [5, [problem('no memory'), problem('busy'), undefined]]);
  },
);

t.test(
  'the nftables table keeper does not try to repair an optional table whose first write failed',
  options,
  async (t) => {
    const { seen, add, announce } = openKeeper(t);
    const [optional, required] = [add('optional', { isOptional: true }), add('required')];
    optional.failure = required.failure = 'not supported';
    await t.rejects(optional.write(), { message: 'not supported' });
    await announce('optional');
    t.strictSame([optional.rewrites, seen.problems], [0, []]);
    await t.rejects(required.write(), { message: 'not supported' });
    optional.failure = required.failure = undefined;
    await optional.write();
    optional.failure = 'busy';
    await t.rejects(optional.write(), { message: 'busy' });
    await required.write();
    const first = "the nftables table ip required can't be written: not supported";
    t.strictSame(seen.problems, [first, first, "the nftables table ip optional can't be written: busy"]);
  },
);

t.test(
  'when its watch for changes fails, the nftables table keeper reports a problem, still allows writes, and restarts the watch after 2 s',
  options,
  async (t) => {
    const { clock, logger, seen, add } = openKeeper(t, 'echo "no netlink" >&2');
    const table = add('one', { shouldExist: () => false });
    await table.write();
    const problem = (reason: string) =>
      `lost nftables rules would not be noticed, because the Perl helper that watches them fails: ${reason}`;
    standIn(t, 'perl', 'echo "still none" >&2');
    await clock.advance(2000);
    await until(() => seen.problems.length, { equals: 2 });
    t.strictSame(logger.take(), [['warn', 'failed to watch nftables for lost rules', { reason: 'no netlink' }]]);
    standIn(t, 'perl', workingHelper);
    await clock.advance(2000);
    await until(() => table.rewrites, { equals: 1 });
    t.strictSame(seen.problems, [problem('no netlink'), problem('still none'), undefined]);
  },
);

t.test(
  'the nftables table keeper checks once a minute for tables that vanished without a kernel notification, and rewrites them',
  options,
  async (t) => {
    const { clock, logger, add } = openKeeper(t);
    sh('nft add table ip present');
    for (const name of ['present', 'missing']) await add(name).write();
    await add('expected', { shouldExist: () => true }).write();
    await add('unwanted', { shouldExist: () => false }).write();
    add('unwritten');
    await clock.advance(64_000);
    await until(() => logger.lines.length >= 2);
    t.strictSame(logger.take(), [repaired('ip missing', 'it was missing'), repaired('ip expected', 'it was missing')]);
    standIn(t, 'nft', 'echo "no permission" >&2; exit 1');
    await clock.advance(64_000);
    await until(() => logger.lines.length > 0);
    await clock.advance(0);
    t.strictSame(logger.lines, [['warn', 'failed to list the nftables tables', { reason: 'no permission' }]]);
  },
);

t.test(
  'the nftables table keeper still writes tables after it is closed, and also works without its optional callbacks',
  options,
  async (t) => {
    const { keeper, clock, logger, add } = openKeeper(t);
    await keeper.close();
    const before = listChildProcesses(process.pid);
    await add('one').write();
    t.strictSame([listChildProcesses(process.pid), clock.pending], [before, 0]);
    const plain = createTableKeeper({ clock, logger });
    t.teardown(() => plain.close());
    const table = plain.add('ip two', { rewrite: () => Promise.resolve() });
    await t.rejects(
      table.write(() => Promise.reject(new Error('busy'))),
      { message: 'busy' },
    );
  },
);
