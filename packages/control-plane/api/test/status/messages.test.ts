/** Tests that each message in a status or an Event is read as it was written. */
import { failedPostStartHook, missingBindSource, missingRequest, probeFailure, readStartError } from '@flotilla/api';
import t from 'tap';

void t.test("a probe's kind is read from its Event, whatever the probe has printed", async (t) => {
  for (const kind of ['Liveness', 'Readiness', 'Startup'] as const)
    for (const isIgnored of [false, true])
      t.equal(probeFailure.readKind(probeFailure.describe(kind, { isIgnored, output: 'Liveness probe failed' })), kind);
  t.equal(probeFailure.readKind('Container main failed liveness probe'), undefined);
});

void t.test('a missing request, a missing bind source and a failed hook are told from each other', async (t) => {
  const messages = [
    `failed to get cpu utilization: ${missingRequest.describe({ resource: 'cpu', container: 'main', pod: 'a' })}`,
    `MountVolume.SetUp failed for volume "data" : ${missingBindSource.describe('/srv')}`,
    failedPostStartHook.describe('broken'),
  ];
  for (const [index, { isIn }] of [missingRequest, missingBindSource, failedPostStartHook].entries())
    t.strictSame(messages.filter(isIn), [messages[index]]);
});

void t.test('readStartError tells a missing program from one that cannot run, and recognizes the shell', async (t) => {
  const cases = [
    ['exec: "/bin/sh": stat /bin/sh: no such file or directory', true, true],
    ['exec: "nope": executable file not found in $PATH', true, false],
    ['exec: "/data": permission denied', false, false],
  ] as const;
  for (const [message, isMissing, isAboutShell] of cases)
    t.strictSame(readStartError(message), { isMissing, isAboutShell });
});
