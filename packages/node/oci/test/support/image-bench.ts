/**
 * Builds real images and runs a real registry for tests, using the Debian packages umoci, skopeo and docker-registry.
 */
import { spawn, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join, posix } from 'node:path';
import { createInterface } from 'node:readline';
import { buffer, text } from 'node:stream/consumers';
import { gunzipSync } from 'node:zlib';
import { extract, pack, type Header } from 'tar-stream';
import type { Secret } from '@flotilla/api';
import type { Test } from 'tap';
import type { KeyPair } from './certificates.ts';

const missing = ['umoci', 'skopeo', 'docker-registry', 'busybox'].filter((name) => !existsSync(`/usr/bin/${name}`));
/** Test options that skip a test if one of the image tools is not installed. In CI the test is never skipped. */
export const withImageTools = {
  skip: missing.length > 0 && process.env['CI'] !== 'true' && `needs ${missing.join(', ')}`,
};

/** Creates a temporary directory that is removed after the test. */
export function temporaryDirectory(t: Test): string {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla images-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/** A tar entry of an image layer. A name that ends with a slash is a directory; `text` is the content of a file. */
export type LayerEntry = Partial<Header> & { readonly name: string; readonly text?: string | Buffer };

export interface ImageRecipe {
  readonly layers: readonly (readonly LayerEntry[])[];
  /** Flags for `umoci config`, without the `--config.` prefix, such as `['user', 'web']`. */
  readonly config?: readonly (readonly [name: string, value: string])[];
  readonly architecture?: string;
}

/**
 * Builds an image with umoci, in an OCI layout under `directory`. Returns a skopeo reference to the image,
 * `oci:LAYOUT:NAME`.
 */
export async function buildImage(directory: string, name: string, recipe: ImageRecipe): Promise<string> {
  const layout = join(directory, 'layout');
  if (!existsSync(layout)) await run('umoci', ['init', '--layout', layout]);
  const image = ['--image', `${layout}:${name}`];
  await run('umoci', ['new', ...image]);
  for (const entries of recipe.layers) {
    const file = join(directory, 'layer.tar');
    await writeArchive(file, entries);
    await run('umoci', ['raw', 'add-layer', ...image, file]);
  }
  const config = (recipe.config ?? []).flatMap(([key, value]) => [`--config.${key}`, value]);
  const platform = recipe.architecture === undefined ? [] : ['--architecture', recipe.architecture];
  if (config.length + platform.length > 0) await run('umoci', ['config', ...image, ...config, ...platform]);
  return `oci:${layout}:${name}`;
}

export async function writeArchive(file: string, entries: readonly LayerEntry[]): Promise<void> {
  writeFileSync(file, await packTar(entries));
}

export function packTar(entries: readonly LayerEntry[]): Promise<Buffer> {
  const archive = pack();
  for (const { text: content, ...header } of entries) {
    const type = header.type ?? (header.name.endsWith('/') ? 'directory' : 'file');
    const mode = header.mode ?? (type === 'directory' ? 0o755 : 0o644);
    archive.entry({ mtime: new Date(0), ...header, type, mode }, content ?? '');
  }
  archive.finalize();
  return buffer(archive as AsyncIterable<Buffer>);
}

export interface RawImage {
  readonly name: string;
  /** The bytes of each layer: usually an uncompressed tar archive, but a test may pass invalid data. */
  readonly layers: readonly Buffer[];
  /** The `config` field of the image's config document, such as `{ User: 'web' }`. */
  readonly config?: object;
}

/**
 * Writes an image archive in the format of `docker save`. It needs no external program, and accepts layers that an
 * image builder would reject.
 */
export function writeImageArchive(file: string, images: readonly RawImage[]): Promise<void> {
  const blobs = new Map<string, Buffer>();
  const add = (bytes: Buffer): string => {
    const hex = createHash('sha256').update(bytes).digest('hex');
    blobs.set(hex, bytes);
    return hex;
  };
  const platform = { os: 'linux', architecture: process.arch === 'x64' ? 'amd64' : process.arch };
  const manifest = images.map(({ name, layers, config = {} }) => {
    const names = layers.map(add);
    const rootfs = { type: 'layers', diff_ids: names.map((hex) => `sha256:${hex}`) };
    return {
      RepoTags: [name],
      Layers: names,
      Config: add(Buffer.from(JSON.stringify({ ...platform, config, rootfs }))),
    };
  });
  const members = [...blobs].map(([name, text]) => ({ name, text }));
  return writeArchive(file, [...members, { name: 'manifest.json', text: JSON.stringify(manifest) }]);
}

/** Returns layer entries that add BusyBox to an image, with symlinks for `sh` and other common commands. */
export function busyboxEntries(): readonly LayerEntry[] {
  const bytes = spawnSync('cat', ['/usr/bin/busybox'], { maxBuffer: 1 << 26 }).stdout;
  const links = ['sh', 'cat', 'ls', 'id', 'echo', 'sleep', 'stat', 'pwd', 'httpd', 'touch', 'find', 'su', 'mknod'];
  return [
    { name: 'bin/' },
    { name: 'bin/busybox', text: bytes, mode: 0o755 },
    ...links.map((name): LayerEntry => ({ name: `bin/${name}`, type: 'symlink', linkname: 'busybox' })),
  ];
}

export interface Registry {
  /** The address of the registry, as `127.0.0.1:PORT`. */
  readonly host: string;
}

export interface RegistryOptions {
  readonly tls?: KeyPair;
  /** The content of an `htpasswd` file. If set, the registry requires basic authentication. */
  readonly users?: string;
  /** Enables token authentication: the URL of the token server, and the CA certificate that verifies its tokens. */
  readonly token?: { readonly realm: string; readonly ca: string };
  /** The directory in which the registry stores images. Default: images are stored in memory. */
  readonly directory?: string;
}

/** Starts a `docker-registry` process on a free port. The process is killed when the test ends. */
export async function openRegistry(t: Test, { tls, users, token, directory }: RegistryOptions = {}): Promise<Registry> {
  const own = temporaryDirectory(t);
  const keep = (name: string, text: string): string => {
    writeFileSync(join(own, name), text);
    return join(own, name);
  };
  const tokens = token && {
    realm: token.realm,
    service: 'test-registry',
    issuer: 'test-issuer',
    rootcertbundle: keep('ca.crt', token.ca),
  };
  const settings = {
    version: '0.1',
    storage: directory === undefined ? { inmemory: {} } : { filesystem: { rootdirectory: directory } },
    http: {
      addr: '127.0.0.1:0',
      secret: 'test',
      ...(tls && { tls: { certificate: keep('tls.crt', tls.cert), key: keep('tls.key', tls.key) } }),
    },
    auth: {
      ...(users !== undefined && { htpasswd: { realm: 'test', path: keep('users', users) } }),
      ...(tokens && { token: tokens }),
    },
  };
  const child = spawn('docker-registry', ['serve', keep('config.yml', JSON.stringify(settings))], {
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  t.teardown(() => void child.kill('SIGKILL'));
  const said: string[] = [];
  for await (const line of createInterface({ input: child.stderr })) {
    const host = /listening on (127\.0\.0\.1:\d+)/.exec(line)?.[1];
    if (host !== undefined) {
      child.stderr.resume();
      return { host };
    }
    said.push(line);
  }
  throw new Error(`the registry did not start: ${said.join('\n')}`);
}

/** Copies an image with `skopeo copy`. `from` and `to` are skopeo references, such as `docker://HOST/NAME`. */
export function copyImage(from: string, to: string, ...flags: readonly string[]): Promise<void> {
  return run('skopeo', ['copy', '--insecure-policy', '--dest-tls-verify=false', ...flags, from, to]);
}

export interface PrivateImage {
  /** The name of the image. A container of this image serves the text `hello` over HTTP on port 80. */
  readonly image: string;
  /** The image pull Secret `alice`, which contains the credential for the registry. */
  readonly secret: Secret;
}

/** Starts a registry that requires a password, and pushes a web server image to it. */
export async function openPrivateRegistry(t: Test): Promise<PrivateImage> {
  // In this htpasswd entry, the password of alice is "open sesame".
  const users = 'alice:$2b$04$gBZvl0WvSYyXzkYNZOkoKenHNKCeGKASU8F/qJbsUO6acb04AWUEK\n';
  const { host } = await openRegistry(t, { users });
  const recipe = {
    layers: [[...busyboxEntries(), { name: 'srv/' }, { name: 'srv/index.html', text: 'hello' }]],
    config: ['/bin/httpd', '-f', '-h', '/srv', '-p', '80'].map((word) => ['cmd', word] as const),
  };
  const image = `${host}/team/web:1`;
  const source = await buildImage(temporaryDirectory(t), 'web', recipe);
  await copyImage(source, `docker://${image}`, '--dest-creds=alice:open sesame');
  const auth = Buffer.from('alice:open sesame').toString('base64');
  const config = Buffer.from(JSON.stringify({ auths: { [`${host}/team`]: { auth } } })).toString('base64');
  const secret: Secret = {
    apiVersion: 'v1',
    kind: 'Secret',
    type: 'kubernetes.io/dockerconfigjson',
    metadata: { name: 'alice', namespace: 'default' },
    data: { '.dockerconfigjson': config },
  };
  return { image, secret };
}

export interface UnsteadyWay {
  readonly host: string;
  /** Returns the total number of bytes that the TCP proxy has received from the target server. */
  readonly receivedBytes: () => number;
}

/**
 * Starts a TCP proxy to the server at `to` that breaks connections on purpose. Each entry of `breaksAfter` breaks one
 * connection after that many response bytes.
 */
export async function openUnsteadyWay(t: Test, to: string, breaksAfter: readonly number[]): Promise<UnsteadyWay> {
  const left = [...breaksAfter];
  const sockets = new Set<Socket>();
  let received = 0;
  const server = createServer((socket) => {
    const [host = '', port] = to.split(':');
    const other = connect(Number(port), host);
    let passed = 0;
    for (const one of [socket, other]) sockets.add(one.on('error', () => undefined));
    socket.pipe(other);
    socket.once('close', () => other.destroy());
    other.once('close', () => socket.destroy());
    other.on('data', (chunk: Buffer) => {
      received += chunk.length;
      passed += chunk.length;
      socket.write(chunk);
      if (passed < (left[0] ?? Infinity)) return;
      left.shift();
      socket.end();
      other.destroy();
    });
  });
  t.teardown(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const address = server.address() as { readonly port: number };
  return { host: `127.0.0.1:${address.port}`, receivedBytes: () => received };
}

/**
 * Runs a program and rejects if it fails. The call is asynchronous because the test process may have to serve the
 * program's requests.
 */
async function run(file: string, args: readonly string[]): Promise<void> {
  // These variables keep the program from reading or writing files in the user's home and runtime directories.
  const env = { ...process.env, HOME: '/nonexistent', XDG_RUNTIME_DIR: '/nonexistent' };
  const child = spawn(file, args, { env, stdio: ['ignore', 'ignore', 'pipe'] });
  const [complaint, [code]] = await Promise.all([text(child.stderr), once(child, 'close') as Promise<[number | null]>]);
  if (code !== 0) throw new Error(`${file} ${args.join(' ')}: ${complaint}`);
}

export interface ImageFile {
  /** The type, mode and owner of the file, such as `file 644 0:0`. */
  readonly kind: string;
  /** The content of a file, decoded as latin1, or the target of a symlink. */
  readonly text: string;
}

export interface ImageContent {
  readonly files: ReadonlyMap<string, ImageFile>;
  readonly config: Readonly<Record<string, unknown>>;
}

/**
 * Returns the files and the config of an image, with its layers and whiteouts applied in order. It uses none of the
 * code under test.
 */
export async function readImage(manifest: unknown, blobPath: (digest: string) => string): Promise<ImageContent> {
  const { config, layers } = manifest as { config: { digest: string }; layers: { digest: string }[] };
  const files = new Map<string, ImageFile>();
  const removeBelow = (directory: string): void => {
    for (const path of files.keys()) if (path.startsWith(`${directory}/`)) files.delete(path);
  };
  for (const { digest } of layers) {
    const bytes = readFileSync(blobPath(digest));
    const archive = extract();
    archive.end(bytes[0] === 0x1f ? gunzipSync(bytes) : bytes);
    for await (const entry of archive) {
      const { name, type, mode, uid, gid, linkname, pax } = entry.header as typeof entry.header & { pax?: object };
      const owner = { uid, gid, ...pax };
      const path = posix.resolve('/', name);
      const text = (await buffer(entry as AsyncIterable<Buffer>)).toString('latin1');
      const hidden = path.replace(/\/\.wh\.(?=[^/]*$)/, '/');
      if (path.endsWith('/.wh..wh..opq')) removeBelow(posix.dirname(path));
      else if (hidden !== path) {
        files.delete(hidden);
        removeBelow(hidden);
      } else if (path !== '/') {
        if (type !== 'directory' && files.has(path)) removeBelow(path);
        const kind = `${type} ${(mode & 0o7777).toString(8)} ${owner.uid}:${owner.gid}`;
        const target = type === 'link' ? files.get(posix.resolve('/', linkname)) : undefined;
        files.set(path, target ?? { kind, text: type === 'symlink' ? linkname : text });
      }
    }
  }
  const document = JSON.parse(readFileSync(blobPath(config.digest), 'utf8')) as Pick<ImageContent, 'config'>;
  return { files, config: document.config };
}
