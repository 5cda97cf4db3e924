/**
 * Estimates the "weight" of a regular expression, which is the cost of compiling it, from its source text. A short
 * pattern can be heavy: `a{1000}` becomes a thousand instructions, each of which takes a few microseconds and a few
 * hundred bytes.
 */

/**
 * Matches one token of a regular expression: flags, quoted text, an escape, a character class, a repetition count, or a
 * single character. An unclosed token extends to the end of the source, so nothing is scanned twice.
 */
const token =
  /\(\?[imsU-]*\)|\\Q.*?(?:\\E|$)|\\[pPx]\{[^}]*\}?|\\[pP]?.|\[\^?\]?(?:\[:\^?[a-z]+:\]|\\.|[^\]])*\]?|\{(\d+)(?:,(\d*))?\}|./gsu;
const isEmpty = /^(?:\(\?|\\Q\\E|[*+?])/u;
/**
 * The weight (estimated compilation cost) of a Unicode class such as `\pL`. It is high because such a class has
 * hundreds of ranges.
 */
const unicodeClassWeight = 40;
/**
 * Maximum number of copies that the regex engine makes of a repeated character class. The engine copies the class for
 * each repetition only in patterns with fewer instructions than this. In larger patterns, the repetitions share one
 * copy.
 */
const classCopiesMax = 1000;
/**
 * The weight (estimated compilation cost) of a non-ASCII character range in a case-insensitive pattern. It is high
 * because the regex engine visits every character of the range.
 */
const foldedRangeWeight = 3000;
/** The largest repetition count, as in `a{1000}`, that the regex engine accepts. */
const countMax = 1000;

const occurrences = (text: string, pattern: RegExp): number => text.match(pattern)?.length ?? 0;

const unicodeClasses = (text: string): number => occurrences(text, /\\p/giu);

/** Returns the total weight of a pattern's tokens, with each token multiplied by its repetition counts. */
function repeatedWeight(source: string, classWeight: number): number {
  /** For each open group, the total weight at the point where the group began. */
  const starts: number[] = [];
  let weight = 0;
  /** The weight of the most recent token or group, which a following repetition count would multiply. */
  let last = 0;
  for (const [text, least, most] of source.matchAll(token)) {
    // Flags such as `(?i)`, the empty quotation `\Q\E` and quantifiers such as `*` are skipped, because a repetition
    // count such as `{3}` that follows them applies to the token before them.
    if (isEmpty.test(text)) continue;
    if (least === undefined) {
      if (text === '(') starts.push(weight);
      const own = text.startsWith('\\Q') ? text.length : 1 + classWeight * unicodeClasses(text);
      weight += own;
      last = text === ')' ? weight - (starts.pop() ?? 0) : own;
    } else {
      const count = Math.min(Math.max(Number(least), Number(most ?? 0), 1), countMax);
      weight += last * (count - 1);
      last *= count;
      if (weight > Number.MAX_SAFE_INTEGER) return Infinity;
    }
  }
  return weight;
}

/**
 * Returns the weight (estimated compilation cost) of a regular expression. It is roughly the number of compiled
 * instructions, and at least the length of the source.
 */
export function patternWeight(source: string): number {
  const weight = Math.min(
    repeatedWeight(source, unicodeClassWeight),
    repeatedWeight(source, 0) + unicodeClassWeight * (unicodeClasses(source) + classCopiesMax),
  );
  const wideRanges = /\(\?[msU]*i/u.test(source) ? occurrences(source, /-(?:\\x\{|\P{ASCII})/gu) : 0;
  return source.length + weight + wideRanges * foldedRangeWeight;
}

/**
 * Returns true if a search for the pattern stops soon after its match, reading at most as many further characters as
 * the pattern has instructions. That is the case for a pattern without alternation in which only the last token repeats
 * without limit, such as `[a-z][a-z0-9]*`. By contrast, `a*b|a` scans to the end of `aaaa` for each `a` that it
 * matches.
 */
export function stopsNearMatch(source: string): boolean {
  const tokens = Array.from(source.matchAll(token), ([text]) => text);
  const last = tokens.findLastIndex((text) => text !== ')');
  return tokens.every((text, index) => text !== '|' && (index === last || !/^(?:[*+]|\{\d+,\})$/u.test(text)));
}
