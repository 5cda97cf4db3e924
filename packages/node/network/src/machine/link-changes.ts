/** Watches the kernel's notifications of changes to links, addresses, routes, routing rules, and neighbor and FDB entries. */
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { spawn } from '@flotilla/base/child-process';
import { toolEnvironment } from '@flotilla/linux';
import { vxlan } from './kernel-network.ts';

/**
 * Runs `ip monitor`, and calls `changed` for each change that may affect the pod network and whenever notifications
 * were lost. Resolves when `ip monitor` has exited; it is killed when the signal is aborted or this process dies.
 * Rejects if it cannot be started.
 */
export async function followLinkChanges(changed: () => void, signal: AbortSignal): Promise<void> {
  const monitor = ['ip', '-oneline', 'monitor', 'label', 'link', 'address', 'route', 'rule', 'neigh'];
  const child = spawn('setpriv', ['--pdeathsig', 'KILL', ...monitor], {
    env: toolEnvironment(),
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  createInterface({ input: child.stdout }).on('line', (line) => {
    // Ignore the neighbor entries of links other than the tunnel, which change all the time.
    const isOtherNeighbor = line.startsWith('[NEIGH]') && !line.includes(vxlan.name);
    // Ignore renewals of addresses that have a lifetime, such as the cluster's virtual IP, which are frequent. The pod
    // network has no such address.
    const isRenewedAddress = /^\[ADDR\](?!Deleted).* dynamic /.test(line);
    if (!isOtherNeighbor && !isRenewedAddress) changed();
  });
  child.stderr.on('data', changed);
  const kill = (): void => void child.kill('SIGKILL');
  signal.addEventListener('abort', kill);
  await once(child, 'close').finally(() => signal.removeEventListener('abort', kill));
}
