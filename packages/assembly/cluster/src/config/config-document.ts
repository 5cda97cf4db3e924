/** Parses a YAML config file, and formats validation problems with the file name and line number. */
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type Path, type Problem, pathText } from '@flotilla/base/schema';
import { type Document, LineCounter, isNode, parseDocument } from 'yaml';

export interface ConfigDocument {
  /** The parsed content of the file. An empty file yields an empty mapping. */
  readonly value: unknown;
  /** Returns a line such as `FILE:3: store.members is missing` for each problem, in the order of the file. */
  describe(problems: readonly Problem[]): readonly string[];
}

/**
 * Parses the YAML text of a config.
 * @param file the file name to use in error messages
 * @throws OperatingError `CONFIG_INVALID` if the text is not valid YAML
 */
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
    // Conversion can fail even without syntax errors, for example on a YAML alias that has no anchor.
    throw new OperatingError('CONFIG_INVALID', `${file}: ${errorMessageOf(cause)}`, { cause });
  }
}

/** Returns the line number of the YAML node at `path`, or of its nearest existing ancestor. */
function lineOf(document: Document, lines: LineCounter, path: Path): number {
  for (let length = path.length; length > 0; length--) {
    const node = document.getIn(path.slice(0, length), true);
    if (isNode(node) && node.range) return lines.linePos(node.range[0]).line;
  }
  return 1;
}
