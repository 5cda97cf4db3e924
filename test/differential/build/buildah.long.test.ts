/**
 * Checks that Flotilla's builder and buildah produce the same files, modes, owners and image config from the same
 * Dockerfiles.
 */
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { sampledTests } from '@flotilla/base/test/support/test-run';
import {
  type ImageContent,
  buildImage,
  copyImage,
  openRegistry,
  readImage,
} from '@flotilla/oci/test/support/image-bench';
import t from 'tap';
import { missingTools } from '../../support/tools.ts';
import { skipWithout } from '../../support/programs.ts';
import { openBuildah } from './buildah.ts';
import { projects } from './dockerfiles.ts';
import { baseEntries, openBuilder } from './projects.ts';

const skip =
  (process.getuid?.() !== 0 && 'needs root') || skipWithout('buildah') || missingTools('umoci', 'skopeo', 'busybox');

/** Matches the mount points that buildah leaves behind in an image. The comparison ignores them. */
const mountPoints = /^\/(?:dev|proc|sys|etc\/(?:hosts|hostname|resolv\.conf)|run\/(?:secrets|\.containerenv))(?:\/|$)/;

function filesOf({ files }: ImageContent): Record<string, string> {
  const short = (text: string): string => (text.length > 200 ? createHash('sha256').update(text).digest('hex') : text);
  return Object.fromEntries([...files].map(([path, { kind, text }]) => [path, `${kind} ${short(text)}`]));
}

/**
 * Returns the config of an image in a form that can be compared: without empty fields, `Image` and `Hostname`, and with
 * `Env` sorted.
 */
function configOf({ config }: ImageContent): object {
  const isSet = (value: unknown): boolean => Boolean(value) && !/^(?:\{\}|\[\])$/.test(JSON.stringify(value));
  const { Image: _, Hostname: __, Env, WorkingDir = '', ...rest } = config;
  return Object.fromEntries(
    Object.entries({ ...rest, WorkingDir: WorkingDir || '/', Env: (Env as string[]).toSorted() }).filter(([, value]) =>
      isSet(value),
    ),
  );
}

t.test('the image builder produces the same files and image config as buildah', { skip }, async (t) => {
  const builder = await openBuilder(t, 'flotilla-buildah-');
  const buildah = openBuildah(join(builder.directory, 'buildah'));
  const base = `${(await openRegistry(t)).host}/base:1`;
  await copyImage(await buildImage(builder.directory, 'base', { layers: [baseEntries()] }), `docker://${base}`);
  for (const [{ name, dockerfile, files, target, secret, ...project }, sample] of sampledTests(projects, 6)) {
    await t.test(name, sample, async (t) => {
      const context = builder.newContext({ ...files, Dockerfile: `ARG BASE\n${dockerfile}\n` });
      const args = { BASE: base, ...project.args };
      const ours = await builder.build(context, { args, target, secrets: { token: Buffer.from(secret ?? '') } });
      writeFileSync(`${context}.secret`, secret ?? '');
      await buildah(
        'build',
        '--format=docker',
        '--identity-label=false',
        '--network=host',
        `--secret=id=token,src=${context}.secret`,
        ...Object.entries(args).map(([key, value]) => `--build-arg=${key}=${value}`),
        ...(target === undefined ? [] : [`--target=${target}`]),
        `--tag=dir:${context}.image`,
        context,
      );
      const manifest: unknown = JSON.parse(readFileSync(`${context}.image/manifest.json`, 'utf8'));
      const theirs = await readImage(manifest, (digest) => join(`${context}.image`, digest.slice('sha256:'.length)));
      const expected = Object.entries(filesOf(theirs)).filter(([path]) => !mountPoints.test(path));
      t.strictSame(filesOf(ours), Object.fromEntries(expected));
      t.strictSame(configOf(ours), configOf(theirs));
    });
  }
});
