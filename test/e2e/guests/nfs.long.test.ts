/**
 * Tests NFS volumes on both runtimes, using the Linux NFS client and server and Debian's `mount.nfs`. It runs in a
 * virtual machine, because CI's kernel has no NFS support.
 */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import { busyboxEntries } from '@flotilla/oci/test/support/image-bench';
import { withContainerd } from '@flotilla/runtime/test/support/containerd-bench';
import t, { type Test } from 'tap';
import type { Cluster } from '../../support/cluster.ts';
import { apply, kubectlOutput, listPods } from '../../support/objects.ts';
import { missingTools } from '../../support/tools.ts';
import { programPath, skipWithout } from '../../support/programs.ts';
import { serveImage, startGuestContainerd, startGuestNode, untilTerminated } from './guest-node.ts';
import { type Guest, bootGuest, guestAddress, guestsUnsupported, shellWords } from './guest.ts';

/**
 * The directory in the guest that the NFS server exports as `/`. It is on /tmp because an overlay file system, such as
 * the guest's root, cannot be exported.
 */
const exported = '/tmp/exported';

/** Puts Debian's NFS programs on the guest's PATH, and serves NFS 4, which needs no rpcbind. */
async function startNfsServer(guest: Guest): Promise<void> {
  await guest.run(`root=${shellWords([`/machine${programPath('debian-nfs')}`])}
    libraries=$root/usr/lib/x86_64-linux-gnu:$root/lib/x86_64-linux-gnu
    for program in sbin/mount.nfs usr/sbin/{exportfs,rpc.mountd,rpc.nfsd}; do
      wrapper=/usr/sbin/$(basename $program)
      printf '#!/bin/sh\\nLD_LIBRARY_PATH=%s exec %s "$@"\\n' "$libraries" "$root/$program" > $wrapper
      chmod +x $wrapper
    done
    cp "$root/etc/netconfig" /etc/
    mkdir -p ${exported} /var/lib/nfs/v4recovery
    touch /var/lib/nfs/{etab,rmtab}
    /guest/modprobe nfsd
    mount -t nfsd nfsd /proc/fs/nfsd
    exportfs -i -o rw,fsid=0,no_root_squash,no_subtree_check ${guestAddress}:${exported}
    rpc.mountd --no-nfs-version 3
    rpc.nfsd --no-nfs-version 3 --grace-time 10 2`);
}

/** Returns the manifests of an NFS PersistentVolume with mount options, and of the claim `share` that binds it. */
function claimedVolume(nfs: object): readonly object[] {
  const [storage, common] = [{ storage: '1Gi' }, { accessModes: ['ReadWriteMany'], storageClassName: '' }];
  const named = { apiVersion: 'v1', metadata: { name: 'share' } };
  return [
    { ...named, kind: 'PersistentVolume', spec: { ...common, nfs, capacity: storage, mountOptions: ['vers=4.1'] } },
    {
      ...named,
      kind: 'PersistentVolumeClaim',
      spec: { ...common, volumeName: 'share', resources: { requests: storage } },
    },
  ];
}

interface Scene {
  readonly guest: Guest;
  readonly cluster: Cluster;
  readonly image: string;
}

/**
 * Runs a pod that writes a file through an inline NFS volume, and reads it back through a read-only claim of the same
 * export. Then checks that deleting the pod unmounts both.
 */
async function checkVolumes(t: Test, { guest, cluster, image }: Scene): Promise<void> {
  await guest.run(`rm -rf ${exported}/data; mkdir ${exported}/data`);
  const nfs = { server: guestAddress, path: '/data' };
  const volumes = [
    { name: 'inline', nfs },
    { name: 'claimed', persistentVolumeClaim: { claimName: 'share', readOnly: true } },
  ];
  const script = 'echo kept > /inline/file; cat /claimed/file; touch /claimed/other 2>&1; cat /proc/mounts';
  const volumeMounts = volumes.map(({ name }) => ({ name, mountPath: `/${name}` }));
  const containers = [{ name: 'main', image, command: ['sh', '-c', script], volumeMounts }];
  const metadata = { name: 'writer', labels: { app: 'writer' } };
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata, spec: { restartPolicy: 'Never', volumes, containers } };
  await apply(cluster, ...claimedVolume(nfs), pod);

  t.equal(await untilTerminated(cluster, 'app=writer'), 'Completed 0');
  const log = await kubectlOutput(cluster, 'logs', 'writer');
  t.match(log, /^kept\ntouch: .*Read-only file system\n/);
  t.match(log, / \/inline nfs4 rw,/);
  t.match(log, / \/claimed nfs4 ro,\S*vers=4\.1,/);

  await kubectlOutput(cluster, 'delete', 'pod', 'writer', '--wait=false');
  await until('the pod is gone', async () => (await listPods(cluster, 'app=writer')).length, {
    equals: 0,
    pauseMs: 1000,
  });
  await until('its exports are unmounted', async () => !(await guest.run('cat /proc/mounts')).includes(' nfs4 '), {
    pauseMs: 1000,
  });
  t.equal(await guest.run(`cat ${exported}/data/*`), 'kept\n', 'the server keeps the file');
}

const skip =
  fullSizeOnly.skip ||
  guestsUnsupported() ||
  withContainerd.skip ||
  missingTools('kubectl', 'openssl') ||
  skipWithout('debian-qemu') ||
  skipWithout('debian-kernel-amd64') ||
  skipWithout('debian-nfs');

await t.test('NFS volumes work on containerd and the sandbox runtime in a virtual machine', { skip }, async (t) => {
  const guest = await bootGuest(t, 'amd64');
  await startNfsServer(guest);
  const image = await serveImage(t, guest, { layers: [busyboxEntries()] });

  await t.test('a pod on containerd mounts NFS volumes, both inline and through a PersistentVolumeClaim', async (t) => {
    const cluster = await startGuestNode(t, guest, { flags: await startGuestContainerd(t, guest) });
    await checkVolumes(t, { guest, cluster, image });
  });

  await t.test(
    'a pod in the sandbox runtime mounts NFS volumes, both inline and through a PersistentVolumeClaim',
    async (t) => {
      const cluster = await startGuestNode(t, guest, { flags: { runtime: 'sandbox', 'pod-cidr': '10.244.0.0/24' } });
      await checkVolumes(t, { guest, cluster, image });
    },
  );
});
