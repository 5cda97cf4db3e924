/**
 * Options that make the `yaml` library parse documents as kubectl and Helm do. They use YAML 1.1, in which `0644` is
 * octal, but they leave dates and times as strings.
 */
import type { Tags } from 'yaml';

const customTags = (tags: Tags): Tags =>
  tags.flatMap((tag): Tags => {
    if (typeof tag === 'string') return [tag];
    if (tag.tag.endsWith(':timestamp') || tag.format === 'TIME') return [];
    if (!tag.tag.endsWith(':float') || !('test' in tag) || !tag.test) return [tag];
    // Require a leading digit in floats. Otherwise the library would parse `.` and `e2` as numbers.
    return [{ ...tag, test: new RegExp(String.raw`^(?=[-+]?\.?\d)${tag.test.source}`) }];
  });

export const kubernetesYaml = { version: '1.1', customTags } as const;
