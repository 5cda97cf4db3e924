/** Parses the YAML of a config, and names the file and the line of each of its problems. */
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type Path, type Problem, pathText } from '@flotilla/base/schema';
import { type Document, LineCounter, isNode, parseDocument } from 'yaml';

export interface ConfigDocument {
  /** An empty file is an empty mapping. */
  readonly value: unknown;
  /** Returns a line such as `FILE:3: brain.members is missing` for each problem, in the order of the file. */
  describe(problems: readonly Problem[]): readonly string[];
}

/** @param file for messages. @throws OperatingError `CONFIG_INVALID` if the text is not YAML */
export function parseConfigDocument(source: string, file: string): ConfigDocument {
  const lines = new LineCounter();
  const document = parseDocument(source, { lineCounter: lines });
  return {
    value: valueOf(document, file),
    describe(problems) {
      const texts = problems
        .map((problem) => ({ ...problem, line: lineOf(document, lines, problem.path) }))
        .toSorted((a, b) => a.line - b.line)
        .map(({ path, message, line }) => `${file}:${line}: ${pathText(path) || 'the config'} ${message}`);
      return [...new Set(texts)];
    },
  };
}

function valueOf(document: Document, file: string): unknown {
  const syntax = document.errors.map(({ message }) => `${file}: ${message.split('\n')[0] ?? message}`);
  if (syntax.length > 0) throw new OperatingError('CONFIG_INVALID', syntax.join('\n'));
  try {
    return document.toJS() ?? {};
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
