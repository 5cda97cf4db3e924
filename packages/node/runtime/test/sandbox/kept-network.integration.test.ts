/** Tests the network of a pod whose containers may keep the host user's uid. Only a rootless cluster has such pods. */
import t from 'tap';
import { secured } from '../support/fixtures.ts';
import { isRoot, runAgain, userWithRange } from '../support/other-users.ts';
import { containerConfig, createContainer, sandboxConfig } from '../support/runtime-bench.ts';
import { openSandboxBench, whereAllowed } from '../support/sandbox-bench.ts';

if (isRoot) await runAgain(import.meta.url, userWithRange());
else
  await t.test('a root container without keep-id has only its own network capabilities', whereAllowed, async (t) => {
    const bench = await openSandboxBench();
    t.teardown(() => bench.close());
    const { containers } = bench.node;
    const { pod_sandbox_id: pod } = await containers.runPodSandbox({
      config: { ...sandboxConfig(bench), may_keep_ids: true },
    });
    for (const [name, dropped, exitCode] of [
      ['default', [], 0],
      ['dropping', ['ALL'], 1],
    ] as const) {
      const more = secured({ capabilities: { add_capabilities: [], drop_capabilities: dropped } });
      const config = containerConfig(['sleep', '3600'], { ...more, metadata: { name, attempt: 0 } });
      const id = await createContainer(containers, pod, config);
      await containers.startContainer({ container_id: id });
      const cmd = ['perl', '-e', 'exit !socket(S, 2, 3, 1)'];
      t.equal((await containers.execSync({ container_id: id, cmd, timeout: 0 })).exit_code, exitCode, name);
    }
  });
