/**
 * Builds a test image from Debian's nginx. Like the official nginx image, it listens on port 80 and logs to stdout and
 * stderr.
 */
import { buildImage, busyboxEntries, type LayerEntry } from '@flotilla/oci/test/support/image-bench';
import { programEntries } from './program-entries.ts';

/** The user and group IDs of `www-data` in Debian. */
const owner = { uid: 33, gid: 33 };

const program = '/usr/sbin/nginx';
const settings = ['nginx.conf', 'mime.types', 'sites-available/default'].map((name) => `/etc/nginx/${name}`);

export interface NginxRecipe {
  readonly name: string;
  /** The content of the page that nginx serves. */
  readonly page: string;
  /**
   * The user that the image runs as. If it is `root`, nginx switches to `www-data` itself, which in a rootless cluster
   * requires subordinate user IDs.
   */
  readonly user: 'root' | 'www-data';
}

/** Builds the nginx image in `directory`, and returns a reference to it in the form that skopeo takes. */
export function buildNginxImage(directory: string, { name, page, user }: NginxRecipe): Promise<string> {
  const command = [program, '-g', 'daemon off;'];
  return buildImage(directory, name, {
    layers: [
      [...busyboxEntries(), ...programEntries(program, ...settings), ...runtimeFiles],
      // Only `www-data` and root can read the page, so serving it shows that nginx runs as the right user.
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
