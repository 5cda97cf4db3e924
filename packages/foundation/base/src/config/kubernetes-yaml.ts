/** Options of the `yaml` library that read YAML as kubectl and Helm do: version 1.1, in which `0644` is octal, but without dates and times. */
import type { Tags } from 'yaml';

const customTags = (tags: Tags): Tags =>
  tags.flatMap((tag): Tags => {
    if (typeof tag === 'string') return [tag];
    if (tag.tag.endsWith(':timestamp') || tag.format === 'TIME') return [];
    if (!tag.tag.endsWith(':float') || !('test' in tag) || !tag.test) return [tag];
    // The library takes `.` and `e2` for numbers.
    return [{ ...tag, test: new RegExp(String.raw`^(?=[-+]?\.?\d)${tag.test.source}`) }];
  });

export const kubernetesYaml = { version: '1.1', customTags } as const;
