/** Tests how Compose commands wait for services, and which exits end `compose up`. */
import { exited, goalsFor, running, scriptSession, service } from '../support/scripted-session.ts';
import t from 'tap';
import { type ExitFlags, followExits } from '@flotilla/compose/commands/exits';
import { awaitServices } from '@flotilla/compose/commands/session/session';
import { checkDependenciesExist, startInOrder } from '@flotilla/compose/commands/start-order';
import { container } from '../support/compose.ts';

void t.test(
  'awaitServices prints each change once, names the pending services, and is silent after a timeout',
  async (t) => {
    const waiting = service('a', 'Waiting', [], {}, { message: 'no\x07room' });
    const { session, followed, lines, listWaits, update } = scriptSession([waiting]);
    const timeout = new AbortController();
    const waited = awaitServices(session, goalsFor('a', 'b', 'c'), { followed, signal: timeout.signal });
    await update(waiting, service('c', 'Running'));
    t.strictSame(listWaits(), ['these services are not ready: a (Waiting: no room), b (not started)']);
    timeout.abort();
    await t.rejects(waited, { code: 'COMPOSE_FAILED', message: 'timed out waiting for a, b' });
    await update(service('a', 'Running'));
    t.strictSame([lines, listWaits()], [[' Service a  Waiting: no room', ' Service c  Started'], []]);
  },
);

void t.test('awaitServices tolerates an exit on request, but never a blocked start or a paused update', async (t) => {
  const failed = 'COMPOSE_FAILED: service a failed; `compose logs a` shows its output';
  for (const [phase, status, toleratesExits, expected] of [
    ['Failed', {}, true, undefined],
    ['Failed', {}, false, failed],
    ['Failed', { acceptedGeneration: 0 }, true, 'COMPOSE_FAILED: service a could not start'],
    ['Running', { update: { state: 'paused' } }, true, failed],
  ] as const) {
    const { session, followed } = scriptSession([service('a', phase, [], {}, status)]);
    const waited = awaitServices(session, goalsFor('a'), { followed, toleratesExits });
    t.equal(await waited.catch((error: NodeJS.ErrnoException) => `${error.code}: ${error.message}`), expected);
  }
});

const dependingOnDb = (condition: string, required = true) => ({
  name: 'shop',
  files: ['compose.yaml'],
  disabledServices: {},
  services: { db: {}, web: { depends_on: { db: { condition, required } } } },
});

void t.test('startInOrder holds a service back until its dependency is healthy, fails or takes too long', async (t) => {
  for (const [phase, expected, message] of [
    ['Ready', ['db', 'web'], undefined],
    ['Unhealthy', ['db'], 'service web could not start'],
    [undefined, ['db'], 'timed out waiting for web'],
  ] as const) {
    const [db, web] = [service('db', 'Running', [running]), service('web', 'Ready')];
    const { session, followed, lines, listWaits, update } = scriptSession([db, web], {
      project: dependingOnDb('service_healthy'),
    });
    const started: string[] = [];
    const timeout = new AbortController();
    const start = async (name: string) => (started.push(name), new Map());
    const ended = startInOrder(session, session.project, {
      preview: () => undefined,
      followed,
      signal: timeout.signal,
      until: 'started',
      start,
    }).catch((error: Error) => error.message);
    for (let round = 0; round < 2; round++) await update(db, web);
    t.strictSame(
      [lines, listWaits()],
      [[' Service web  Waiting: waiting for db to be healthy'], ['service web waits for its dependencies']],
    );
    if (phase) await update(service('db', phase, [running]), web);
    else timeout.abort();
    t.strictSame([await ended, started, listWaits()], [message, expected, []]);
  }
});

void t.test('a removed dependency is needed only if it is required and has to do more than start', async (t) => {
  const check = (condition: string, required: boolean) => () =>
    checkDependenciesExist(dependingOnDb(condition, required) as never, new Map());
  t.doesNotThrow(check('service_started', true));
  t.doesNotThrow(check('service_healthy', false));
  const message = 'service web depends on db, which has been removed: run `compose up web`';
  t.throws(check('service_healthy', true), { code: 'COMPOSE_NOT_UP', message });
});

const [a, b] = [service('a', 'Running', [running]), service('b', 'Running', [running])];
const ended = (name: string, code: number) => service(name, code ? 'Failed' : 'Completed', [exited(code)]);

/** Follows the exits of the running services `a` and `b`, of which only `a` can abort the command. */
function follow(flags: ExitFlags, initial = [a, b]) {
  const script = scriptSession(initial);
  const { session, followed } = script;
  const ending = new AbortController();
  const goals = goalsFor('a', 'b');
  const exits = followExits(session, { followed, goals, flags, watched: ['a'], ending: ending.signal });
  return {
    ...script,
    exits,
    ending,
    outcome: () => [exits.isOver(followed.current(), ['a', 'b']), exits.decideExitCode()],
  };
}

void t.test(
  'compose up says that it aborts only for an exit that its flags select, and not with --watch',
  async (t) => {
    const [aborting, exitOfA, exitOfB] = [
      'Aborting on container exit',
      'a-1 exited with code 3',
      'b-1 exited with code 4',
    ];
    for (const [flags, state, outcome, expected] of [
      [{}, [ended('a', 3), b], [false, 0], [exitOfA]],
      [{ abortOnContainerExit: true }, [a, ended('b', 4)], [false, 0], [exitOfB]],
      [{ exitCodeFrom: 'b' }, [a, ended('b', 4)], [true, 4], [exitOfB, aborting]],
      [{ exitCodeFrom: 'b' }, [ended('a', 3), ended('b', 4)], [true, 4], [exitOfA, aborting, exitOfB]],
      [{ abortOnContainerExit: true, watch: true }, [ended('a', 3), b], [false, 3], [exitOfA]],
    ] as const) {
      const later = follow(flags);
      await later.update(...state);
      // The exits count alike whether they happen before or after the command begins to follow them.
      for (const { outcome: decide, lines } of [follow(flags, [...state]), later])
        t.strictSame([decide(), lines], [outcome, expected], JSON.stringify(flags));
    }
  },
);

void t.test('a service that never ran aborts compose up with 1, and no exit is reported for it', async (t) => {
  const { outcome, lines } = follow({ abortOnContainerExit: true }, [service('a', 'Failed'), b]);
  t.strictSame([outcome(), lines], [[true, 1], []]);
});

void t.test(
  'an exit that an earlier stop or a replacement has caused is not reported, but --exit-code-from returns its code',
  async (t) => {
    const deleting = { deletionTimestamp: '2026-01-01T00:00:00Z' };
    for (const [spec, metadata, statuses] of [
      [{ stopped: true }, {}, [running, exited(143)]],
      [{}, deleting, [running, exited(143)]],
      // A slow client sees the deletion and the exit in one update.
      [{}, deleting, [exited(143)]],
    ] as const) {
      const { update, outcome, lines } = follow({ exitCodeFrom: 'a' });
      for (const status of statuses) {
        const stopping = service('a', 'Running', [status], spec);
        Object.assign(stopping.pods[0]?.metadata ?? {}, metadata);
        await update(stopping, b);
      }
      t.strictSame([outcome(), lines], [[false, 143], []]);
    }
  },
);

/** Returns the service `a` after a later command has stopped it. */
function stoppedLater(...statuses: readonly object[]) {
  const stopped = service('a', 'Stopped', [...statuses], { stopped: true }, { observedGeneration: 2 });
  Object.assign(stopped.object.metadata, { generation: 2 });
  for (const { metadata } of stopped.pods) Object.assign(metadata, { deletionTimestamp: '2026-01-01T00:00:00Z' });
  return stopped;
}

void t.test("an exit that another command's stop causes aborts compose up, unlike one of its own stop", async (t) => {
  for (const [isOwn, expected] of [
    [false, [true, 137]],
    [true, [false, 0]],
  ] as const) {
    const { update, outcome, ending } = follow({ abortOnContainerFailure: true });
    if (isOwn) ending.abort();
    await update(stoppedLater(exited(137)), b);
    t.strictSame(outcome(), expected);
  }
});

void t.test('compose up ends for a stopped or removed service once its replicas have exited', async (t) => {
  for (const [before, after] of [
    [[stoppedLater(running)], [stoppedLater()]],
    [[], []],
  ] as const) {
    const { update, deletePod, outcome } = follow({});
    outcome();
    await update(...before, ended('b', 0));
    t.strictSame(outcome(), [false, 0]);
    deletePod(a.pods[0]);
    await update(...after, ended('b', 0));
    t.strictSame(outcome(), [true, 0]);
  }
});

void t.test('a run that ends without a reported exit code counts as killed', async (t) => {
  for (const [status, code] of [
    [undefined, 137],
    [{}, 137],
    [{ containerStatuses: [] }, 137],
    [{ containerStatuses: [{}] }, 137],
    [running, 137],
    [exited(5), 5],
  ] as const) {
    const deleted = follow({});
    await deleted.update(service('a', 'Running'), b);
    t.strictSame(deleted.lines, [], 'the program runs until its pod is deleted');
    deleted.deletePod(service('a', 'Running', [status]).pods[0]);
    await deleted.update(service('a', 'Running'), b);
    t.strictSame(deleted.lines, [`a-1 exited with code ${code}`]);
  }
  for (const status of [
    undefined,
    {},
    { containerStatuses: [] },
    container({ running: {} }, { restartCount: 1, lastState: {} }),
  ]) {
    const { update, lines } = follow({});
    await update(service('a', 'Running', [status]), b);
    t.strictSame(lines, ['a-1 exited with code 137']);
  }
});

void t.test('compose up ends for a stopped service only if the stop is newer than its own start', async (t) => {
  const stopped = (observedGeneration: number) => service('a', 'Stopped', [], {}, { observedGeneration });
  const isOver = (...state: (typeof a)[]) => follow({}, [...state, ended('b', 0)]).outcome()[0];
  const restarted = service('a', 'Starting', [], {}, { observedGeneration: 2 });
  t.strictSame([isOver(stopped(2)), isOver(stopped(1)), isOver(restarted), isOver()], [true, false, false, false]);
  const { exits } = follow({}, [a, ended('b', 0)]);
  t.strictSame([exits.haveAllExited(['b']), exits.haveAllExited(['a', 'b'])], [true, false]);
});
