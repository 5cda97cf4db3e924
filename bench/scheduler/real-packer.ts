/**
 * Packs pods onto nodes with the real kube-scheduler, for the cell compaction benchmark. One compaction packs the whole
 * workload over a hundred times, so each packing uses a new kube-scheduler process and a stub API server, which lists
 * the nodes and pods and counts the bound and unschedulable pods.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Packer } from '@flotilla/scheduler';
import { withScope } from '#support/scope.js';
import { kubernetesProgram } from '#support/programs.js';

/**
 * Returns a Packer that runs kube-scheduler.
 * @param profiles the `profiles` field of a KubeSchedulerConfiguration. Default: kube-scheduler's default profile.
 */
export function realPacker(profiles?: unknown): Packer {
  return (machines, pods, tolerated) =>
    withScope(async (scope) => {
      const lists: Record<string, readonly unknown[]> = { nodes: machines.map(({ node }) => node), pods };
      const [bound, pending] = [new Set<string>(), new Set<string>()];
      const server = createServer((request, response) => {
        const { pathname, searchParams } = new URL(request.url ?? '', 'http://stub');
        const [name = '', last = ''] = pathname.split('/').slice(-2);
        request.resume();
        response.setHeader('content-type', 'application/json');
        if (searchParams.has('watch')) return response.flushHeaders();
        const list = { metadata: { resourceVersion: '1' }, items: lists[last] ?? [] };
        response.end(JSON.stringify(request.method === 'GET' ? list : {}));
        if (last === 'binding') bound.add(name);
        // A status write means that the pod is unschedulable, because the scheduler writes pod status for no other
        // reason.
        if (last === 'status') pending.add(name);
        if (pending.size > tolerated || bound.size + pending.size === pods.length) server.emit('packed');
      }).listen(0, '127.0.0.1');
      scope.teardown(() => server.close().closeAllConnections());
      await once(server, 'listening');

      const directory = mkdtempSync(join(tmpdir(), 'flotilla-bench-'));
      scope.teardown(() => rmSync(directory, { recursive: true }));
      const config = join(directory, 'scheduler.json');
      const configuration = {
        apiVersion: 'kubescheduler.config.k8s.io/v1',
        kind: 'KubeSchedulerConfiguration',
        leaderElection: { leaderElect: false },
        clientConnection: { qps: -1 },
        profiles,
      };
      writeFileSync(config, JSON.stringify(configuration));
      const master = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
      const flags = [`--config=${config}`, `--master=${master}`, '--secure-port=0'];
      const child = spawn(kubernetesProgram('kube-scheduler'), flags, { stdio: ['ignore', 'ignore', 'pipe'] });
      let log = '';
      child.stderr.on('data', (chunk: Buffer) => (log = (log + chunk.toString()).slice(-2000)));
      const exited = once(child, 'exit');
      scope.teardown(async () => {
        child.kill('SIGKILL');
        await exited;
      });
      await Promise.race([once(server, 'packed'), exited]);
      if (child.exitCode !== null || child.signalCode !== null) throw new Error(`kube-scheduler has exited:\n${log}`);
      return { pending: [...pending], usage: [] };
    });
}
