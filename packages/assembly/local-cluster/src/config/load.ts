/**
 * Loads a local cluster's config from YAML. If it is invalid, all problems are reported with file name and line number.
 */
import { basename, dirname, resolve } from 'node:path';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type Problem, checkDocument } from '@flotilla/base/schema';
import { readTextFile } from '@flotilla/base/text-file';
import { parseConfigDocument } from '@flotilla/cluster/config';
import { type ClusterConfig, clusterConfigSchema } from './cluster-config.ts';
import { validateConfig } from './validation.ts';

/**
 * Reads and validates a cluster config file.
 * @throws OperatingError `CONFIG_UNREADABLE` if the file cannot be read, or `CONFIG_INVALID` if its content is invalid
 */
export function loadClusterConfig(file: string): ClusterConfig {
  let source: string;
  try {
    source = readTextFile(file);
  } catch (cause) {
    const message = `cannot read the cluster config ${file}: ${errorMessageOf(cause)}`;
    throw new OperatingError('CONFIG_UNREADABLE', message, { cause });
  }
  return parseClusterConfig(source, file);
}

/**
 * Parses and validates the YAML text of a cluster config.
 * @param file the config's path, used for error messages, relative paths and the cluster's default name
 * @throws OperatingError `CONFIG_INVALID`, listing every problem
 */
export function parseClusterConfig(source: string, file: string): ClusterConfig {
  const document = parseConfigDocument(source, file);
  const result = checkDocument(clusterConfigSchema, document.value);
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
  throw new OperatingError('CONFIG_INVALID', document.describe(problems).join('\n'));
}
