/** Follows the kernel's announcements of changed links, addresses, routes, and neighbor and FDB entries. */
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { spawn } from '@flotilla/base/child-process';
import { toolEnvironment } from '@flotilla/linux';
import { tunnel } from './kernel-network.ts';

/**
 * Calls `changed` for each change that may concern the pod network, and when announcements were lost. Resolves when `ip monitor` has
 * ended, which it does when the signal is aborted or this process dies. Rejects if it can't be started.
 */
export async function followLinkChanges(changed: () => void, signal: AbortSignal): Promise<void> {
  const monitor = ['ip', '-oneline', 'monitor', 'label', 'link', 'address', 'route', 'neigh'];
  const child = spawn('setpriv', ['--pdeathsig', 'KILL', ...monitor], {
    env: toolEnvironment(),
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  createInterface({ input: child.stdout }).on('line', (line) => {
    // The neighbor entries of other links change all the time.
    const isOtherNeighbor = line.startsWith('[NEIGH]') && !line.includes(tunnel.name);
    // So does the lifetime of the cluster's virtual address. The pod network has no address with a lifetime.
    const isRenewedAddress = /^\[ADDR\](?!Deleted).* dynamic /.test(line);
    if (!isOtherNeighbor && !isRenewedAddress) changed();
  });
  child.stderr.on('data', changed);
  const kill = (): void => void child.kill('SIGKILL');
  signal.addEventListener('abort', kill);
  await once(child, 'close').finally(() => signal.removeEventListener('abort', kill));
}
