/** Tests `flotilla up` on a machine where the sandbox's trial pod fails to start. */
import { chmodSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { flotillaCommand, runCommand, startCluster } from '../../support/cluster.ts';
import { writeNodeWithoutNamespaces } from '../../support/no-namespaces.ts';
import { missingTools } from '../../support/tools.ts';

t.test(
  'if the sandbox cannot start, flotilla up, status and the Nodes report the fallback runtime and how to fix it',
  { skip: missingTools('kubectl') },
  async (t) => {
    const programs = mkdtempSync(join(tmpdir(), 'flotilla-no-sandbox-'));
    t.teardown(() => rmSync(programs, { recursive: true }));
    chmodSync(programs, 0o755);
    const node = writeNodeWithoutNamespaces(programs);
    const cluster = await startCluster(t, { processes: 'one', storeMembers: 1, apiServers: 1, kubelets: 1, node });

    const sentence = /images will not run, .* a sandbox did not start .* `flotilla doctor` shows what to do/;
    const { stdout } = await runCommand(process.execPath, [flotillaCommand, 'status'], { cwd: cluster.directory });
    const [said = 'no sentence'] = sentence.exec(stdout) ?? [];
    t.match(stdout, sentence);
    await until('up has said the same', () => cluster.printed().includes(said));
    const nodes = await cluster.kubectl('get', 'nodes', '-o', 'wide');
    t.match(nodes.stdout, /process:\/\/\d\S+ \(for a sandbox, .+\)\n/);

    await cluster.stop();
    // A start with the sandbox leaves this file behind.
    await cluster.shell(`echo {} >${cluster.state}/egress.json`);
    const again = await cluster.shell(`${node} ${flotillaCommand} up --config e2e.yaml --detach`);
    if (again.code === 0) await cluster.flotilla('down');
    t.match(again, { code: 1, stderr: /would now lose their isolation/ }, 'a cluster that had the sandbox refuses');
  },
);
