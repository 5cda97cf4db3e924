/** Reads a cluster config from YAML, or reports all its problems with file and line. */
import { readFileSync } from 'node:fs';
import { basename, dirname, resolve } from 'node:path';
import { OperatingError, isRecord, errorMessageOf } from '@flotilla/base';
import { type Path, type Problem, pathText } from '@flotilla/base/schema';
import { checkDocument } from '@flotilla/base/schema';
import { type Document, LineCounter, isNode, parseDocument } from 'yaml';
import { type ClusterConfig, clusterConfigSchema, formerLoadBalancerField } from './cluster-config.ts';
import { validateConfig } from './validation.ts';

/** @throws OperatingError `CONFIG_UNREADABLE` or `CONFIG_INVALID` */
export function loadClusterConfig(file: string): ClusterConfig {
  let source: string;
  try {
    source = readFileSync(file, 'utf8');
  } catch (cause) {
    const message = `cannot read the cluster config ${file}: ${errorMessageOf(cause)}`;
    throw new OperatingError('CONFIG_UNREADABLE', message, { cause });
  }
  return parseClusterConfig(source, file);
}

/** @param file for messages, and for the default name of the cluster. @throws OperatingError `CONFIG_INVALID` */
export function parseClusterConfig(source: string, file: string): ClusterConfig {
  const lines = new LineCounter();
  const document = parseDocument(source, { lineCounter: lines });
  const result = checkDocument(clusterConfigSchema, valueOf(document, file));
  const problems: Problem[] = [...result.problems];
  if (problems.length === 0) {
    const { name, images, admissionConfig, schedulerConfig, initialObjects, manifests } = result.value;
    const absolute = (path: string | undefined) => path && resolve(dirname(file), path);
    const config = {
      ...result.value,
      name: name ?? basename(file).replace(/\.ya?ml$/, ''),
      images: { ...images, registries: absolute(images.registries) },
      admissionConfig: absolute(admissionConfig),
      schedulerConfig: absolute(schedulerConfig),
      initialObjects: absolute(initialObjects),
      manifests: absolute(manifests),
    };
    validateConfig(config, (path, message) => problems.push({ path, message }));
    if (problems.length === 0) return config;
  }
  const texts = problems
    .map((problem) => ({ ...problem, line: lineOf(document, lines, problem.path) }))
    .toSorted((a, b) => a.line - b.line)
    .map(({ path, message, line }) => `${file}:${line}: ${pathText(path) || 'the config'} ${message}`);
  throw new OperatingError('CONFIG_INVALID', [...new Set(texts)].join('\n'));
}

/** @throws OperatingError `CONFIG_INVALID` */
function valueOf(document: Document, file: string): unknown {
  const syntax = document.errors.map(({ message }) => `${file}: ${message.split('\n')[0] ?? message}`);
  if (syntax.length > 0) throw new OperatingError('CONFIG_INVALID', syntax.join('\n'));
  try {
    const value: unknown = document.toJS() ?? {};
    if (!isRecord(value) || 'apiLoadBalancer' in value) return value;
    const { [formerLoadBalancerField]: apiLoadBalancer, ...others } = value;
    return { ...others, apiLoadBalancer };
  } catch (cause) {
    // For example, an alias without an anchor.
    throw new OperatingError('CONFIG_INVALID', `${file}: ${errorMessageOf(cause)}`, { cause });
  }
}

/** The line of the deepest node on the path that exists. */
function lineOf(document: Document, lines: LineCounter, path: Path): number {
  for (let length = path.length; length > 0; length--) {
    const node = document.getIn(path.slice(0, length), true);
    if (isNode(node) && node.range) return lines.linePos(node.range[0]).line;
  }
  return 1;
}
