/**
 * Lists all benchmarks by name, in the order in which they run. Each module is imported only when its benchmark starts.
 */
import type { Benchmark } from './benchmark.ts';

export const catalog: Readonly<Record<string, () => Promise<{ readonly benchmark: Benchmark }>>> = {
  ready: () => import('./ready.ts'),
  commands: () => import('./commands.ts'),
  build: () => import('./build.ts'),
  failover: () => import('./failover.ts'),
  starved: () => import('./starved.ts'),
  idle: () => import('./idle.ts'),
  namespace: () => import('./controllers/namespace.ts'),
  'idle-controllers': () => import('./controllers/idle.ts'),
  'hand-over': () => import('./controllers/hand-over.ts'),
  'recovery-storm': () => import('./controllers/recovery-storm.ts'),
  pods: () => import('./pods.ts'),
  'full-node': () => import('./full-node.ts'),
  services: () => import('./services.ts'),
  rollout: () => import('./rollout.ts'),
  dns: () => import('./dns.ts'),
  'data-path': () => import('./data-path/index.ts'),
  streams: () => import('./data-path/streams.ts'),
  machines: () => import('./machines.ts'),
  tunnel: () => import('./tunnel.ts'),
  'dead-server': () => import('./dead-server.ts'),
  'busy-servers': () => import('./busy-servers.ts'),
  backup: () => import('./backup.ts'),
  multicluster: () => import('./multicluster.ts'),
  embedded: () => import('./embedded.ts'),
  'store-client': () => import('./store-client/index.ts'),
  'grpc-engines': () => import('./api/grpc-engines.ts'),
  envtest: () => import('./envtest.ts'),
  'v8-flags': () => import('./v8-flags/index.ts'),
  limits: () => import('./limits.ts'),
};
