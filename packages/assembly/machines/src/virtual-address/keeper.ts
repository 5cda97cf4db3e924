/**
 * Manages the virtual address on a server by connecting the Lease election, the network link, and the state machine in
 * `holder.ts`. It is active while the server has a link in the virtual address's subnet.
 */
import { createTaskGroup, errorMessageOf, timeoutSignal, repeat, Wakeup } from '@flotilla/base';
import { type ElectionOptions, createElection } from './election.ts';
import { type HolderState, holdsLease, stepHolder } from './holder.ts';
import { releaseLease } from './lease.ts';
import { type Heard, findLink, openLink } from './link.ts';

export interface KeeperOptions extends Pick<ElectionOptions, 'api' | 'nodeName' | 'isHealthy' | 'clock' | 'logger'> {
  readonly address: string;
  /** The network interface to use if several interfaces are in the virtual address's subnet. */
  readonly preferredLink: string;
}

const releaseTimeoutMs = 1_000;
/**
 * Another machine is reported as a rival once it has kept answering ARP requests for the virtual address for this long.
 * A silence of the same length resets the timer. The delay is needed because a former holder also answers briefly.
 */
const rivalAfterMs = 5_000;

/**
 * Competes for the virtual address until the signal is aborted. It then removes the address from the interface, and
 * releases the Lease.
 */
export async function keepVirtualAddress(options: KeeperOptions, signal: AbortSignal): Promise<void> {
  const { address, preferredLink, clock, logger } = options;
  const warning = { logger, message: "this server can't hold the virtual address", fields: { address, preferredLink } };
  await repeat(() => campaign(options, signal), { clock, signal, periodMs: 1_000, warning });
}

/**
 * Takes part in the election for the virtual address, and runs the state machine that adds the address to one network
 * interface or removes it. Resolves when the signal is aborted or the interface disappears. Rejects if there is no
 * suitable interface, or if the helper process that manages the address fails.
 */
async function campaign(options: KeeperOptions, signal: AbortSignal): Promise<void> {
  const { api, nodeName, address, preferredLink, clock, logger } = options;
  const name = findLink(address, preferredLink);
  if (name === undefined) throw new Error('no Ethernet link that is up has an address in its subnet');
  const wakeup = new Wakeup();
  const { wake } = wakeup;
  const heard = new Set<Heard['type']>();
  let rival: { readonly mac: string; readonly firstMs: number; readonly lastMs: number } | undefined;
  const recentRival = () => (rival && clock.monotonicMs() - rival.lastMs < rivalAfterMs ? rival : undefined);
  const election = createElection({
    ...options,
    rival() {
      const recent = recentRival();
      return recent && recent.lastMs - recent.firstMs >= rivalAfterMs ? recent.mac : undefined;
    },
    onChange: wake,
  });
  const onHeard = ({ type, mac }: Heard): void => {
    const [view, nowMs] = [election.view(), clock.monotonicMs()];
    // While another server holds the Lease, its ARP announcements are expected, and are ignored.
    if (view === 'foreign') return;
    heard.add(type);
    if (type === 'answer' && holdsLease(view)) rival = { mac, firstMs: recentRival()?.firstMs ?? nowMs, lastMs: nowMs };
    wake();
  };
  const link = await openLink({ name, address, onHeard, clock });
  const group = createTaskGroup();
  let state = { type: 'idle' } as HolderState;
  try {
    // First remove the virtual address from the interface, because a killed helper process may have left it there.
    await link.perform(['drop']);
    group.run('election', (running) => election.run(running));
    const round = async () => {
      if (findLink(address, name) !== name) return 'stop' as const;
      const [lease, heardAnswer, heardClaim] = [election.view(), heard.delete('answer'), heard.delete('claim')];
      const step = stepHolder(state, { nowMs: clock.monotonicMs(), lease, heardAnswer, heardClaim });
      await link.perform(step.actions);
      if (step.state.type !== state.type) logger.info(stateMessages[step.state.type], { address, link: name, lease });
      state = step.state;
      return { delayMs: step.waitMs };
    };
    await repeat(round, { clock, signal, periodMs: 0, wakeup });
  } finally {
    await Promise.all([link.close(), group.close()]);
    if (state.type !== 'idle') logger.info(stateMessages.idle, { address, link: name });
    if (holdsLease(election.view())) {
      await releaseLease(api, nodeName, timeoutSignal(releaseTimeoutMs)).catch((error: unknown) =>
        logger.warn('failed to release the Lease of the virtual address', { reason: errorMessageOf(error) }),
      );
    }
  }
}

const stateMessages: Readonly<Record<HolderState['type'], string>> = {
  idle: 'gave up the virtual address',
  claiming: 'claiming the virtual address',
  holding: 'holding the virtual address',
};
