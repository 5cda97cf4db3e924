/** Debian's nginx as an image, laid out as nginx's own: it listens on port 80 and logs to its standard streams. */
import { buildImage, busyboxEntries, type LayerEntry } from '@flotilla/oci/test/support/image-bench';
import { programEntries } from './program-entries.ts';

/** The ids of `www-data` in Debian. */
const owner = { uid: 33, gid: 33 };

const program = '/usr/sbin/nginx';
const settings = ['nginx.conf', 'mime.types', 'sites-available/default'].map((name) => `/etc/nginx/${name}`);

export interface NginxRecipe {
  readonly name: string;
  /** The content of the page that nginx serves. */
  readonly page: string;
  /** The image's user. As root, nginx gives up its rights itself: then it needs other users. */
  readonly user: 'root' | 'www-data';
}

/** Returns the image as skopeo calls it. */
export function buildNginxImage(directory: string, { name, page, user }: NginxRecipe): Promise<string> {
  const command = [program, '-g', 'daemon off;'];
  return buildImage(directory, name, {
    layers: [
      [...busyboxEntries(), ...programEntries(program, ...settings), ...runtimeFiles],
      // Only the user to whom nginx changes may read it, beside root.
      [{ name: 'var/www/html/index.html', text: page, mode: 0o400, ...owner }],
    ],
    config: [...command.map((word) => ['cmd', word] as const), ['user', user], ['stopsignal', 'SIGQUIT']],
  });
}

const runtimeFiles: readonly LayerEntry[] = [
  { name: 'etc/passwd', text: 'root:x:0:0::/root:/bin/sh\nwww-data:x:33:33::/var/www:/bin/sh\n' },
  { name: 'etc/group', text: 'root:x:0:\nwww-data:x:33:\n' },
  { name: 'etc/nginx/sites-enabled/default', type: 'symlink', linkname: '../sites-available/default' },
  { name: 'run/', ...owner },
  { name: 'var/lib/nginx/', ...owner },
  { name: 'var/log/nginx/', ...owner },
  { name: 'var/log/nginx/access.log', type: 'symlink', linkname: '/dev/stdout' },
  { name: 'var/log/nginx/error.log', type: 'symlink', linkname: '/dev/stderr' },
];
