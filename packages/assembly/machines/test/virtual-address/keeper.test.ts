/** Tests how a server drives the helper process that holds the virtual address. The helper and the link are scripted. */
import { createInterface } from 'node:readline';
import { leases } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { createManualClock, createTaskGroup } from '@flotilla/base';
import { createRecordingLogger } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { keepVirtualAddress } from '../../dist/virtual-address/keeper.js';
import { leaseNotes, renewedLease, virtualAddressLease } from '../../dist/virtual-address/lease.js';
import { scriptInterface, scriptPrograms } from '../support/scripted-programs.ts';

const [address, mac] = ['192.0.2.100', '02:00:00:00:00:02'];

async function startKeeper(t: Test, holder?: string) {
  const [clock, logger, group] = [createManualClock(), createRecordingLogger(), createTaskGroup()];
  const server = createMemoryServer();
  const api = server.client();
  const helper = { commands: [] as string[], complaint: '', starts: 0 };
  let print: (line: string) => void;
  scriptInterface(t, () => ['192.0.2.1/24']);
  scriptPrograms(t, ({ stdin, stdout, exit }) => {
    helper.starts++;
    print = (line) => void stdout.write(`${line}\n`);
    print('ready');
    createInterface({ input: stdin })
      .on('line', (line) => {
        helper.commands.push(line.replace(/^hold \d+\.\d\d$/, 'hold'));
        if (helper.complaint === '') print('done');
        else exit(helper.complaint);
      })
      .on('close', () => exit());
  });
  if (holder !== undefined)
    await api
      .resource(leases)
      .create(renewedLease(undefined, { nodeName: holder, isHealthy: true, rival: undefined, wallMs: 0 }));
  const options = { address, nodeName: 'one', preferredLink: 'eth0', api, isHealthy: () => true, clock, logger };
  group.run('keeper', (signal) => keepVirtualAddress(options, signal));
  t.teardown(() => group.close());
  /** Advances the clock, while the helper keeps hearing the given type of packet from another machine. */
  async function runFor(ms: number, heard?: 'answer' | 'claim'): Promise<void> {
    for (let passedMs = 0; passedMs < ms; passedMs += 250) {
      if (heard) print(`${heard} ${mac}`);
      for (const stepMs of [0, 0, 250]) await clock.advance(stepMs);
    }
  }
  const rival = async () =>
    (await api.resource(leases).get(virtualAddressLease)).metadata.annotations?.[leaseNotes.rival];
  await runFor(3_000);
  return { server, helper, logger, group, runFor, rival };
}

t.test("a server without the Lease only drops a leftover address, and ignores the holder's packets", async (t) => {
  const { server, helper, logger, group, runFor } = await startKeeper(t, 'two');
  await runFor(1_000, 'answer');
  server.intercept = () => Promise.reject(new Error('the Lease must not be released'));
  await group.close();
  t.strictSame([helper.commands, logger.lines], [['drop'], []]);
});

t.test('a rival is a machine that answers for the address for 5 s without a pause of 5 s', async (t) => {
  const { helper, runFor, rival } = await startKeeper(t);
  t.ok(helper.commands.includes('hold'));
  await runFor(7_000, 'claim');
  t.equal(await rival(), undefined, 'a claim is no answer');
  await runFor(4_000, 'answer');
  await runFor(5_000);
  await runFor(4_000, 'answer');
  t.equal(await rival(), undefined, 'a pause resets the timer');
  await runFor(3_000, 'answer');
  await runFor(3_000);
  t.equal(await rival(), mac, 'a rival is remembered during a shorter pause');
  await runFor(4_000);
  t.equal(await rival(), undefined);
});

t.test('a holder that fails to release its Lease logs a warning, and still stops', async (t) => {
  const { server, logger, group } = await startKeeper(t);
  logger.take();
  server.intercept = () => Promise.reject(new Error('no quorum'));
  await group.close();
  t.strictSame(logger.lines, [
    ['info', 'gave up the virtual address', { address, link: 'eth0' }],
    ['warn', 'failed to release the Lease of the virtual address', { reason: 'no quorum' }],
  ]);
});

t.test('a helper that keeps failing is restarted, and its complaint is logged once', async (t) => {
  const { helper, logger, runFor } = await startKeeper(t);
  logger.take();
  helper.complaint = 'not permitted\n';
  await runFor(5_000);
  t.ok(helper.starts > 2);
  t.strictSame(logger.take(), [
    ['info', 'gave up the virtual address', { address, link: 'eth0' }],
    ['warn', "this server can't hold the virtual address", { address, preferredLink: 'eth0', reason: 'not permitted' }],
  ]);
  helper.complaint = '';
  await runFor(4_000);
  t.equal(logger.lines.at(-1)?.[1], 'holding the virtual address');
});
