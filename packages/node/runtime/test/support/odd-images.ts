/**
 * Defines unusual images that builders rarely produce but that containerd can start. Each comes with a script that
 * prints its unusual properties, so that two runtimes can be compared.
 */
import { execFileSync } from 'node:child_process';
import { closeSync, mkdirSync, openSync, writeFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { sized } from '@flotilla/base/test/support/test-run';
import { type LayerEntry, type RawImage, busyboxEntries, packTar } from '@flotilla/oci/test/support/image-bench';

export interface OddImage extends RawImage {
  readonly script: string;
}

const link = (name: string, linkname: string): LayerEntry => ({ name, type: 'symlink', linkname });
const hardLink = (name: string, linkname: string): LayerEntry => ({ name, type: 'link', linkname });
const passwd = 'root:x:0:0::/root:/bin/sh\nweb:x:101:102::/srv:/bin/sh\n';
const listing = `cd /odd && find . | busybox sort | busybox xargs stat -c '%N %F %a %u %g %t,%T' && find . -type f | busybox sort | busybox xargs stat -c '%n %s %h %Y'`;
/**
 * A `security.capability` attribute value that grants CAP_SETUID and CAP_NET_RAW as effective capabilities. Its bytes
 * are not valid UTF-8.
 */
const fileCapabilities = Buffer.from('0100000280200000000000000000000000000000', 'hex').toString('latin1');

export async function oddImages(directory: string): Promise<readonly OddImage[]> {
  const base = await packTar([...busyboxEntries(), { name: 'odd/' }]);
  const image = async (name: string, script: string, layers: readonly (Buffer | LayerEntry[])[], config = {}) => ({
    name: `localhost/${name}:1`,
    script,
    config,
    layers: [base, ...(await Promise.all(layers.map(async (one) => (Buffer.isBuffer(one) ? one : packTar(one)))))],
  });
  const one = await packTar([{ name: 'odd/unended', text: 'x' }]);
  const capable: LayerEntry = {
    name: 'odd/grep',
    text: busyboxEntries()[1]?.text ?? '',
    mode: 0o755,
    uid: 7,
    pax: { 'SCHILY.xattr.security.capability': fileCapabilities.replace('\x80', '~'), 'SCHILY.xattr.user.a': 'b' },
  };
  const withCapabilities = (await packTar([capable])).toString('latin1').replace('\x02~', '\x02\x80');
  return Promise.all([
    image('kinds', listing, [
      [
        { name: 'odd/setuid', mode: 0o6755, uid: 101, gid: 102 },
        { name: 'odd/large-ids', pax: { uid: '3000000000', gid: '2147483648' } },
        { name: 'odd/closed/', mode: 0o100, uid: 5 },
        { name: 'odd/closed/secret', mode: 0o200, text: 'x', mtime: new Date('2200-01-01') },
        { name: 'odd/null', type: 'character-device', devmajor: 1, devminor: 3 },
        { name: 'odd/disk', type: 'block-device', devmajor: 8, devminor: 0 },
        { name: 'odd/fifo', type: 'fifo' },
        { ...hardLink('odd/hard', '/odd/setuid'), mode: 0o6755, uid: 101, gid: 102 },
        { name: `odd/${'long/'.repeat(60)}größe`, text: 'x', pax: { 'LIBARCHIVE.creationtime': '1' } },
        { name: 'odd/constructor/__proto__/file' },
      ],
    ]),
    image('paths', listing, [
      [
        { name: './' },
        { name: '/odd/absolute' },
        { name: '../../odd/climbing' },
        { name: 'odd/run/' },
        link('odd/var-run', '/odd/run'),
        link('odd/up', '../../../odd/run'),
        { name: 'odd/var-run/first', text: '1' },
        { name: 'odd/up/second', text: '2' },
        hardLink('odd/third', 'odd/var-run/first'),
        { name: 'odd/twice', text: 'old' },
        { name: 'odd/twice', text: 'newer' },
        link('odd/was-link', '/etc'),
        { name: 'odd/was-link/' },
        { name: 'odd/was-link/file' },
        { name: 'odd/was-directory/deep/file' },
        link('odd/was-directory', 'run'),
      ],
    ]),
    image('whiteouts', listing, [
      ['a/old', 'b/old', 'c/old', 'd', 'e/deep/old', 'größe'].map((name) => ({ name: `odd/${name}` })),
      ['.wh.a', 'b/.wh..wh..opq', 'b/new', 'c', 'd/', 'e/.wh.deep', '.wh.größe'].map((name) => ({
        name: `odd/${name}`,
      })),
      ['a/new', 'c/', 'e/deep/new', '.wh.absent'].map((name) => ({ name: `odd/${name}` })),
    ]),
    image('endings', listing, [Buffer.alloc(0), Buffer.alloc(1024), one.subarray(0, 1024), one.subarray(0, 513)]),
    image('gnu', `${listing}; busybox md5sum /odd/*-*`, [gnuLayer(directory, 'gnu'), gnuLayer(directory, 'posix')]),
    image('capabilities', '/odd/grep CapEff /proc/self/status', [Buffer.from(withCapabilities, 'latin1')], {
      User: '5',
    }),
    image(
      'linked-passwd',
      'id -u; id -g; pwd; echo $HOME',
      [
        [
          { name: 'store/users', text: passwd },
          hardLink('store/same', 'store/users'),
          link('etc/passwd', '../store/same'),
        ],
      ],
      { User: 'web', WorkingDir: '/not/there' },
    ),
    image('unknown-user', 'id -u; id -g; echo $HOME', [], { User: '4000:4001' }),
    image(
      'many-layers',
      'ls /odd | busybox wc -l',
      Array.from({ length: sized({ small: 8, full: 126 }) }, (_, i) => [{ name: `odd/${i}` }]),
    ),
  ]);
}

/**
 * Builds a layer with GNU tar in the given format. It contains a sparse file, and a file with a long name that is not
 * valid UTF-8.
 */
function gnuLayer(directory: string, format: string): Buffer {
  const root = join(directory, format);
  mkdirSync(join(root, 'odd'), { recursive: true });
  const file = openSync(join(root, 'odd', `sparse-${format}`), 'w');
  for (let part = 1; part <= 3; part += 1) writeSync(file, 'data', part << 16);
  closeSync(file);
  writeFileSync(Buffer.from(join(root, 'odd', `${format}-\xe4${'x'.repeat(120)}`), 'latin1'), 'text');
  // `--sparse` is used only with the POSIX format, because containerd rejects GNU's own format for sparse files.
  const sparse = format === 'posix' ? ['--sparse'] : [];
  return execFileSync('tar', ['--create', ...sparse, `--format=${format}`, `--directory=${root}`, 'odd']);
}
