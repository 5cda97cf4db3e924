/**
 * A program that runs a process runtime, for tests that kill it. It starts three containers and prints their IDs as
 * JSON.
 */
import { join } from 'node:path';
import { silentLogger, systemClock } from '@flotilla/base';
import { openProcessRuntime } from '@flotilla/runtime';
import { containerConfig, createContainer, podCidrOfTest, sandboxConfig } from './runtime-bench.ts';

const [, , directory = '', end] = process.argv;
const { containers: runtime } = openProcessRuntime({
  directory: join(directory, 'runtime'),
  owner: { clusterId: 'test', nodeName: 'node-1' },
  podCidr: podCidrOfTest(),
  hostAddress: '127.0.0.1',
  endsWhenKilled: end === 'ends',
  clock: systemClock,
  logger: silentLogger,
});
const { pod_sandbox_id: pod } = await runtime.runPodSandbox({
  config: sandboxConfig({ logDirectory: join(directory, 'logs') }),
});
const ids: Record<string, string> = {};
for (const name of ['runs', 'ends', 'unrecorded']) {
  const config = containerConfig(['/bin/sh', '-c', 'while :; do echo tick; sleep 0.05; done'], {
    metadata: { name, attempt: 0 },
    log_path: `${name}/0.log`,
  });
  const id = await createContainer(runtime, pod, config);
  await runtime.startContainer({ container_id: id });
  ids[name] = id;
}
process.stdout.write(JSON.stringify(ids));
// Keep the process alive until it is killed. Running containers hold no event loop handles, so it would otherwise exit
// normally.
setInterval(() => undefined, 1 << 30);
