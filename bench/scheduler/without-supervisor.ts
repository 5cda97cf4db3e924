/**
 * `flotilla up` follows every pod for its live view, and forwards the connections to the API servers. It would do both on the cores that
 * are being measured. Its components run on without it.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Cluster, Teardown } from '#e2e/support/cluster.js';

export function pauseSupervisor(scope: Teardown, cluster: Cluster): void {
  const { pid } = cluster.running();
  process.kill(pid, 'SIGSTOP');
  scope.teardown(() => void process.kill(pid, 'SIGCONT'));
}

/** @param name of a kubeconfig in the cluster's state directory. @returns a copy that names the first API server itself */
export function directKubeconfig(cluster: Cluster, name: string): string {
  const file = join(dirname(cluster.kubeconfig), name);
  const server = `https://${cluster.running().apiServers[0]?.endpoint}`;
  const direct = `${file}-direct`;
  writeFileSync(direct, readFileSync(file, 'utf8').replace(/https:\/\/[^\s"]+/u, server), { mode: 0o600 });
  return direct;
}
