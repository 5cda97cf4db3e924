/**
 * Controls the network link on which a machine can hold the virtual address. A Perl helper process adds and removes the
 * address, and sends and receives ARP packets.
 */
import { once } from 'node:events';
import { networkInterfaces, uptime } from 'node:os';
import { createInterface } from 'node:readline';
import { type Clock, OperatingError, isInRanges, readTail, deferToEventLoop } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import { perlProgram, toolEnvironment } from '@flotilla/linux';
import { type HolderAction, holderTimings } from './holder.ts';

const noMac = '00:00:00:00:00:00';

/**
 * Returns the name of an Ethernet interface that is up, and has another address in the subnet of `address`.
 * @param preferred the interface to choose if there are several
 */
export function findLink(address: string, preferred: string): string | undefined {
  const names = Object.entries(networkInterfaces())
    .filter(([, infos = []]) =>
      infos.some((one) => one.mac !== noMac && one.address !== address && isInRanges(address, [one.cidr ?? ''])),
    )
    // Node.js lists an address that has a label, such as `eth0:1`, under that label, so the suffix is stripped to get
    // the interface name.
    .map(([label]) => label.replace(/:.*/, ''));
  return names.includes(preferred) ? preferred : names[0];
}

/**
 * An ARP packet from another machine, which either has the virtual address (`answer`) or is trying to take it
 * (`claim`).
 */
export interface Heard {
  readonly type: 'answer' | 'claim';
  /** The sender's hardware address. */
  readonly mac: string;
}

export interface Link {
  /**
   * Performs the actions on the virtual address, and resolves when all are done. Calls must not overlap.
   * @throws OperatingError `VIRTUAL_ADDRESS_FAILED` if the helper process has failed. After that, only `close` may be
   *   called.
   */
  perform(actions: readonly HolderAction[]): Promise<void>;
  /** Removes the virtual address if a `hold` action added it, and terminates the helper process. */
  close(): Promise<void>;
}

interface LinkOptions {
  readonly name: string;
  readonly address: string;
  readonly onHeard: (heard: Heard) => void;
  readonly clock: Clock;
}

/**
 * Starts the helper process that manages the virtual address on one network link.
 * @throws OperatingError `VIRTUAL_ADDRESS_FAILED` if the helper fails to start
 */
export async function openLink({ name, address, onHeard, clock }: LinkOptions): Promise<Link> {
  const child = spawn('perl', ['-e', perlProgram('virtual-address'), name, address], {
    env: toolEnvironment(),
    stdio: ['pipe', 'pipe', 'pipe'],
  });
  // Write errors are ignored here, because the `failed` promise below reports that the helper has exited.
  child.stdin.on('error', () => child.stdin.destroy());
  const ended = Promise.all([readTail(child.stderr), once(child, 'close')]);
  const waiting: { resolve(): void; reject(error: Error): void }[] = [];
  let failure: Error | undefined;
  const fail = (reason: string): void => {
    failure = new OperatingError(
      'VIRTUAL_ADDRESS_FAILED',
      reason.trim() || `the helper process for ${name} was killed`,
    );
    for (const one of waiting.splice(0)) one.reject(failure);
  };
  const failed = ended.then(
    ([complaint]) => fail(complaint),
    (error: unknown) => fail(String(error)),
  );

  const nextReply = (): Promise<void> =>
    new Promise((resolve, reject) => (failure ? reject(failure) : waiting.push({ resolve, reject })));
  createInterface({ input: child.stdout }).on('line', (line) => {
    const [type, mac = ''] = line.split(' ');
    if (type !== 'answer' && type !== 'claim') waiting.shift()?.resolve();
    else if (!isOwnMac(mac)) onHeard({ type, mac });
  });
  /**
   * Awaits `done`, and kills the helper process if the wait exceeds the virtual address's lifetime on the interface. A
   * frozen helper would keep this server from holding the address, while the server kept renewing the Lease.
   */
  const killUnless = async (done: Promise<unknown>): Promise<void> => {
    let isDone = false;
    // Defer the kill, so that a reply that arrived while this process was stalled is processed first.
    const timer = clock.after(holderTimings.lifetimeMs, () => deferToEventLoop(() => isDone || child.kill('SIGKILL')));
    await done.finally(() => {
      isDone = true;
      timer.cancel();
    });
  };

  await nextReply();
  return {
    async perform(actions) {
      const until = (uptime() + holderTimings.lifetimeMs / 1000).toFixed(2);
      const replies = actions.map(nextReply);
      for (const action of actions) child.stdin.write(action === 'hold' ? `hold ${until}\n` : `${action}\n`);
      await killUnless(Promise.all(replies));
    },
    async close() {
      child.stdin.end();
      await killUnless(failed);
    },
  };
}

/**
 * Returns true if the MAC address belongs to this machine. Linux answers ARP for an address on all of its network
 * interfaces, so a machine with two interfaces in the same network receives its own packets.
 */
function isOwnMac(mac: string): boolean {
  return Object.values(networkInterfaces()).some((infos = []) => infos.some((one) => one.mac === mac));
}
