/**
 * Large images for the benchmark of pulls, laid out as files that nginx can serve as a registry. Like real images, they have layers of
 * very different sizes and files of 1 KB to 20 MB, and gzip shrinks them to about a quarter.
 */
import { createHash, randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { type LayerEntry, packTar } from '@flotilla/oci/test/support/image-bench';

/** Each layer's share of the image. */
const layerShares = [0.1, 0.05, 0.2, 0.5, 0.15];
/** The kinds of files in each layer, with their share of its bytes. An image of 1 GB has 24,000 files. */
const fileKinds = [
  { bytes: 1e3, share: 0.01 },
  { bytes: 16e3, share: 0.2 },
  { bytes: 250e3, share: 0.39 },
  { bytes: 20e6, share: 0.4 },
];
const filesPerDirectory = 20;
const endMarkerBytes = 1024;
export const manifestType = 'application/vnd.oci.image.manifest.v1+json';

/**
 * Writes the images `large:0`, `large:1` and so on below `directory`. No two of them share a layer, so each pull starts from nothing.
 * @param size `bytes`: the size of each image when it is unpacked
 */
export async function writeLargeImages(directory: string, size: Readonly<Record<'count' | 'bytes', number>>) {
  const write = (path: string, content: Buffer | string): void => {
    mkdirSync(dirname(join(directory, 'v2/large', path)), { recursive: true });
    writeFileSync(join(directory, 'v2/large', path), content);
  };
  const addBlob = (mediaType: string, content: Buffer) => {
    const digest = digestOf(content);
    write(`blobs/${digest}`, content);
    return { mediaType: `application/vnd.oci.image.${mediaType}`, digest, size: content.length };
  };
  const images = Array.from({ length: size.count }, () => ({ layers: [] as object[], diffIds: [] as string[] }));
  const text = makeText(1 << 20);
  for (const [layer, share] of layerShares.entries()) {
    const archive = await packTar(listFiles(`layer-${layer}`, share * size.bytes, text));
    const compressed = gzipSync(archive, { level: 1 });
    for (const [tag, { layers, diffIds }] of images.entries()) {
      // Concatenated gzip streams form a valid gzip file. So prepending a small stream with the image's tag makes the
      // layer unique, without compressing the whole layer again.
      const first = (await packTar([{ name: 'tag', text: String(tag) }])).subarray(0, -endMarkerBytes);
      layers.push(addBlob('layer.v1.tar+gzip', Buffer.concat([gzipSync(first), compressed])));
      diffIds.push(digestOf(first, archive));
    }
  }
  for (const [tag, { layers, diffIds }] of images.entries()) {
    const architecture = process.arch === 'x64' ? 'amd64' : process.arch;
    const document = { os: 'linux', architecture, config: {}, rootfs: { type: 'layers', diff_ids: diffIds } };
    const config = addBlob('config.v1+json', Buffer.from(JSON.stringify(document)));
    const manifest = Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType: manifestType, config, layers }));
    for (const reference of [tag, digestOf(manifest)]) write(`manifests/${reference}`, manifest);
  }
}

function digestOf(...parts: readonly Buffer[]): string {
  return `sha256:${parts.reduce((hash, part) => hash.update(part), createHash('sha256')).digest('hex')}`;
}

/** Returns random words of a small vocabulary, which compress about as well as programs do. */
function makeText(bytes: number): Buffer {
  const words = Array.from({ length: 1024 }, () => randomBytes(8));
  const choices = new Uint16Array(randomBytes(bytes / 4).buffer);
  return Buffer.concat(Array.from(choices, (choice) => words[choice % words.length] ?? Buffer.alloc(0)));
}

function listFiles(root: string, layerBytes: number, text: Buffer): readonly LayerEntry[] {
  const sizes = fileKinds.flatMap(({ bytes, share }) => {
    const count = Math.ceil((share * layerBytes) / bytes);
    return Array.from({ length: count }, () => Math.round((share * layerBytes) / count));
  });
  const files = sizes.flatMap((bytes, index): LayerEntry[] => {
    const directory = `${root}/${Math.floor(index / filesPerDirectory)}/`;
    const start = (index * 65_537) % (text.length / 2);
    const file = { name: `${directory}${index}`, text: Buffer.alloc(bytes, text.subarray(start)) };
    return index % filesPerDirectory === 0 ? [{ name: directory }, file] : [file];
  });
  return [{ name: `${root}/` }, ...files];
}
