/**
 * Parses Kubernetes objects from YAML or JSON manifest files. A file may contain several documents, and a list is
 * split into its items.
 */
import { type JsonObject, OperatingError, errorMessageOf, isRecord, stringOrEmpty } from '@flotilla/base';
import { decodeText, readDescriptor, readTextFile } from '@flotilla/base/text-file';
import { failInFile } from '@flotilla/base/config-file';
import { describeFalseSpace, flattenLists, parseYamlStream } from '@flotilla/base/parse-yaml';
import { manifestFiles } from './manifest-files.ts';

export interface Manifest {
  readonly apiVersion: string;
  readonly kind: string;
  readonly name: string;
  readonly namespace: string | undefined;
  readonly object: JsonObject;
}

/**
 * Reads all objects from the manifests at a path.
 * @param path a file, a directory or a glob pattern; `-` means standard input
 * @throws OperatingError `MANIFEST_INVALID`, listing every problem in the first invalid file
 */
export function readManifests(path: string): readonly Manifest[] {
  return manifestFiles(path).flatMap(readFile);
}

const standardInput = 'standard input';

function readFile(file: string): readonly Manifest[] {
  let source: string;
  try {
    source = file === '-' ? decodeText(readDescriptor(0, standardInput), standardInput) : readTextFile(file);
  } catch (error) {
    throw new OperatingError('MANIFEST_INVALID', `cannot read ${file}: ${errorMessageOf(error)}`, { cause: error });
  }
  return parseManifests(source, file);
}

export function parseManifests(source: string, file: string): readonly Manifest[] {
  const fail = failInFile({ file, code: 'MANIFEST_INVALID' });
  const problems: string[] = [];
  const manifests: Manifest[] = [];
  const documents = parseYamlStream(source, { fail, allowsRepeatedKeys: true }).filter(({ value }) => value !== null);
  if (documents.length === 0) throw new OperatingError('MANIFEST_INVALID', `${file} holds no objects`);
  for (const { value, line } of documents) {
    for (const object of flattenLists(value)) {
      const manifest = manifestOf(object);
      if (typeof manifest === 'string') problems.push(`${file}:${line}: ${manifest}`);
      else manifests.push(manifest);
    }
  }
  if (problems.length > 0)
    throw new OperatingError('MANIFEST_INVALID', problems.join('\n') + describeFalseSpace(source));
  return manifests;
}

function manifestOf(object: unknown): Manifest | string {
  if (!isRecord(object)) return 'a document is not an object';
  const apiVersion = stringOrEmpty(object['apiVersion']);
  const kind = stringOrEmpty(object['kind']);
  const metadata = isRecord(object['metadata']) ? object['metadata'] : {};
  const name = stringOrEmpty(metadata['name']);
  if (apiVersion === '' || kind === '') return 'an object has no apiVersion or no kind';
  if (name === '') return `a ${kind} has no metadata.name`;
  const namespace = stringOrEmpty(metadata['namespace']);
  return { apiVersion, kind, name, namespace: namespace === '' ? undefined : namespace, object };
}
