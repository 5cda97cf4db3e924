import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { silentLogger } from '@flotilla/base';
import { openCni } from '@flotilla/network';

void t.test("a CNI plugin's type names no program outside the plugin directories", async (t) => {
  const root = mkdtempSync(join(tmpdir(), 'flotilla-cni-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  mkdirSync(join(root, 'bin'));
  const plugin = `#!/bin/sh\ncat >"$0.ran"\necho '{"ips": [{"address": "10.0.0.2/24"}]}'\n`;
  for (const path of ['bin/inside', 'outside']) writeFileSync(join(root, path), plugin, { mode: 0o755 });
  const places = { configDirectory: root, pluginDirectories: [join(root, 'bin')], directory: join(root, 'results') };
  const cni = await openCni({ ...places, logger: silentLogger });
  const addWith = (type: string) => {
    writeFileSync(join(root, 'network.conf'), JSON.stringify({ cniVersion: '1.0.0', name: 'test', type }));
    return cni.add({
      id: 'pod',
      metadata: { name: 'pod', namespace: 'default', uid: '1', attempt: 0 },
      namespacePath: root,
    });
  };
  t.same(await addWith('inside'), ['10.0.0.2']);
  await t.rejects(addWith('../outside'), { code: 'NETWORK_SETUP_FAILED', message: /must be a file name/ });
  t.notOk(existsSync(join(root, 'outside.ran')));
});
