/**
 * The pod startup benchmark. It runs `pod-starts.ts` in a separate network namespace, because containerd's CNI plugins
 * modify network interfaces, routes and sysctls.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { withContainerd } from '@flotilla/runtime/test/support/containerd-bench';
import type { Benchmark, Row } from './benchmark.ts';

const program = fileURLToPath(new URL('./pod-starts.js', import.meta.url));

export const benchmark: Benchmark = {
  runs: 5,
  async run({ runs, scale = 1 }) {
    if (withContainerd.skip !== false) throw new Error(`cannot compare with containerd: ${withContainerd.skip}`);
    const argv = ['setpriv', '--pdeathsig=TERM', process.execPath, program, String(runs), String(scale)];
    const child = spawn('unshare', ['--net', 'sh', '-c', 'ip link set lo up && exec "$@"', 'sh', ...argv], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const [output] = await Promise.all([text(child.stdout), once(child, 'close')]);
    if (child.exitCode !== 0) throw new Error(`${program} failed`);
    return JSON.parse(output) as Row[];
  },
};
