/**
 * NFS volumes with a real server and the real `mount.nfs`. CI's kernel has no NFS client, so this runs in a guest, or on any machine with
 * shared mounts and an export that root may write to: `NFS_SERVER=127.0.0.1 NFS_PATH=/srv/export`.
 */
import { readFileSync } from 'node:fs';
import t from 'tap';
import { main, sh } from '../support/kubelet-bench.ts';
import { runPod } from '../support/pod-output.ts';
import { openSandboxKubelet } from '../support/sandbox-kubelet.ts';

const { NFS_SERVER: server = '', NFS_PATH: path = '/' } = process.env;
const skip = server === '' && 'needs an export in NFS_SERVER and NFS_PATH';

await t.test("pods share an export's files, which outlast them", { skip }, async (t) => {
  // The pods keep a network of their own, so that the test changes no route of the machine.
  const bench = await openSandboxKubelet(t, { isMachine: true });
  const run = async (name: string, nfs: object, script: string): Promise<string> => {
    const volumes = [{ name: 'share', nfs: { server, path, ...nfs } }];
    // In an emulated guest, the TLS handshake of a request for the log can time out.
    const containers = [
      main(sh(`exec > /dev/termination-log 2>&1; ${script}`), { volumeMounts: [{ name: 'share', mountPath: '/n' }] }),
    ];
    const output = await runPod(bench, name, { volumes, containers });
    await bench.deletePod(name, 1);
    await bench.podGone(name);
    return output;
  };
  t.equal(await run('writer', {}, 'echo kept > /n/flotilla-test; stat -f -c %T /n'), 'nfs\n');
  t.match(
    await run('reader', { readOnly: true }, 'cat /n/flotilla-test; rm /n/flotilla-test'),
    /^kept\n.*Read-only file system/,
  );
  t.match(
    await run('astray', { path: '/no/such/export' }, 'true'),
    /MountVolume.SetUp failed for volume "share" : mount.nfs: /,
  );
  t.notMatch(readFileSync('/proc/self/mountinfo', 'utf8'), bench.directory);
});
