/** Tests the Dockerfile parser and word expansion: lines, flags, here-documents, words and variables. */
import t from 'tap';
import { describeFailure } from '@flotilla/base/test/support/bench';
import { parseDockerfile, parseJsonForm, withHeredocs } from '../../dist/build/dockerfile/parser.js';
import { expandWord, splitWords } from '../../dist/build/dockerfile/words.js';
import { parseBoolean, parseCount, parseModeChange } from '../../dist/build/instructions/scope.js';
import { newDirectory } from '../../dist/build/files/tree.js';

const parse = (text: string) => parseDockerfile(text, 'File');
const parseBody = (text: string) => parse(`FROM a\n${text}`).stages[0]?.instructions ?? [];

t.test('parseDockerfile splits a Dockerfile into global ARGs and stages of instructions', async (t) => {
  const { globals, stages, warnings } = parse(
    '\uFEFFARG A\n\n  from  golang:1  aS  Build.x-1 \n\tcopy --from=a  --link --exclude="x y" --exclude=z . /\nFROM b\nFROM c',
  );
  t.strictSame([globals.map(({ source }) => source), warnings], [['ARG A'], []]);
  t.strictSame(
    stages.map(({ base, name, from, instructions }) => [base, name, from.location, instructions.length]),
    [
      ['golang:1', 'build.x-1', 'File:3', 1],
      ['b', undefined, 'File:5', 0],
      ['c', undefined, 'File:6', 0],
    ],
  );
  t.strictSame(stages[0]?.instructions[0], {
    location: 'File:4',
    keyword: 'COPY',
    flags: [
      ['from', 'a'],
      ['link', 'true'],
      ['exclude', '"x y"'],
      ['exclude', 'z'],
    ],
    text: '. /',
    source: 'copy --from=a  --link --exclude="x y" --exclude=z . /',
    heredocs: [],
    escape: '\\',
  });
});

t.test('a trailing escape character continues a Dockerfile line, even across comments and empty lines', async (t) => {
  const cases = {
    'RUN a \\  \n  # comment\n\n  b\nRUN c # kept': ['File:2 a   b', 'File:6 c # kept'],
    'RUN a\\\\\nRUN b\\\nc\\': ['File:2 a\\\\', 'File:3 bc'],
    '# comment \\\nRUN -- a\n \\\n': ['File:3 -- a'],
  };
  for (const [text, expected] of Object.entries(cases))
    t.strictSame(
      parseBody(text).map(({ location, text }) => `${location} ${text}`),
      expected,
    );
});

t.test(
  'parser directives apply only at the top of a Dockerfile, and the standard syntax frontend is accepted',
  async (t) => {
    const readEscape = (head: string) => parse(`${head}\nFROM a`).stages[0]?.from.escape;
    const backticks = [
      '#escape=`',
      '  #  ESCAPE  =  `  ',
      '# syntax=docker/dockerfile:1\n# escape=`\n# check=skip=all',
    ];
    for (const head of backticks) t.equal(readEscape(head), '`', head);
    const others = [
      '# escape=\\',
      '# comment\n# escape=`',
      '\n# escape=`',
      '## escape=`',
      '# syntax=docker/dockerfile',
      '# syntax=mirror.example.com/docker/dockerfile:1-labs',
      '# syntax=cache:5000/hub/docker/dockerfile:1',
    ];
    for (const head of [...others, '# syntax=docker.io/docker/dockerfile-upstream@sha256:1'])
      t.equal(readEscape(head), '\\', head);
    t.strictSame(parse('# escape=`\n# check=skip=a; ERROR = true\nFROM a').warnings, [
      'File:2: error=true has no effect, because this builder runs no checks',
    ]);
  },
);

t.test('parseDockerfile reports a syntax error with its line number', async (t) => {
  const cases = {
    '# only a comment': 'File: there is no FROM instruction',
    'ENV A=1\nFROM a': 'File:1: ENV comes before the first FROM',
    'FROM a b': 'File:1: write FROM IMAGE, or FROM IMAGE AS NAME',
    'FROM a AS 1st': 'File:1: write FROM IMAGE, or FROM IMAGE AS NAME',
    'FROM a AS x\nFROM b AS y\nFROM c AS X': 'File:3: duplicate stage name "x"',
    'FROM a\nfetch x': 'File:2: unknown instruction: fetch',
    'FROM a\nCMD': 'File:2: CMD needs an argument',
    'FROM a\nCOPY --link': 'File:2: COPY needs an argument',
    'FROM a\nADD --from=a b c': 'File:2: ADD --from is not supported',
    'FROM a\nENV --x=1': 'File:2: ENV --x is not supported',
    'FROM a\nCOPY --chown=1 --link --chown=2 a b': 'File:2: duplicate flag --chown',
    'FROM a\nRUN <<A\n A': 'File:2: no line ends the here-document A',
    'FROM a\n\0': 'File:2: there is a NUL character; a Dockerfile must be UTF-8 text',
    '# escape=/': 'File:1: the directive escape=/ is not supported',
    '# syntax=docker/dockerfile-x': 'File:1: the directive syntax=docker/dockerfile-x is not supported',
    '# syntax=evil/docker/dockerfile': 'File:1: the directive syntax=evil/docker/dockerfile is not supported',
  };
  for (const [text, message] of Object.entries(cases))
    t.equal(await describeFailure(() => parse(text)), `BUILD_FAILED: ${message}`);
});

t.test(
  'parseDockerfile recognizes here-documents in RUN, COPY and ADD, but not inside quotes, arithmetic or JSON',
  async (t) => {
    const [instruction, next] = parseBody(
      "RUN cat <<-ONE 12<< 'two.txt'|wc\n\t\ta\tb\n\tONE\n\t# $c\n\ntwo.txt\nUSER a",
    );
    t.strictSame(instruction?.heredocs, [
      { marker: '<<-ONE', name: 'ONE', expands: true, raw: '\t\ta\tb\n', content: 'a\tb\n' },
      { marker: "12<< 'two.txt'", name: 'two.txt', expands: false, raw: '\t# $c\n\n', content: '\t# $c\n\n' },
    ]);
    t.equal(instruction && withHeredocs(instruction), "cat <<-ONE 12<< 'two.txt'|wc\n\t\ta\tb\nONE\n\t# $c\n\ntwo.txt");
    t.equal(next?.location, 'File:8');
    for (const line of ['onbuild  add <<A /', 'COPY <<A /'])
      t.equal(parseBody(`${line}\nA`)[0]?.heredocs.length, 1, line);
    const plain = [
      'RUN echo "a \\" <<A"',
      "RUN echo 'a <<A'",
      'RUN echo $((1 <<A))',
      'RUN a<<A',
      'RUN a <<1',
      'RUN a \\<<A',
    ];
    for (const line of [...plain, 'RUN ["a", " <<A"]', 'CMD run <<A'])
      t.strictSame(parseBody(line)[0]?.heredocs, [], line);
  },
);

t.test('parseJsonForm accepts only a JSON array of strings as the exec form', async (t) => {
  t.strictSame([parseJsonForm('["a", "b c"]'), parseJsonForm('[]')], [['a', 'b c'], []]);
  for (const text of ['[ -e a ]', '["a", 1]', '"a"', "['a']"]) t.equal(parseJsonForm(text), undefined, text);
});

t.test('splitWords splits at whitespace that is neither quoted nor escaped', async (t) => {
  const cases = {
    '  a \t b ': ['a', 'b'],
    'a="b c"d e': ['a="b c"d', 'e'],
    "'a \" b' c": ["'a \" b'", 'c'],
    '"a \\" b" c\\ d': ['"a \\" b"', 'c\\ d'],
    "'a\\' b": ["'a\\'", 'b'],
    '': [],
  };
  for (const [text, words] of Object.entries(cases)) t.strictSame(splitWords(text, '\\'), words, text);
});

const variables = new Map(
  Object.entries({ A: 'one', EMPTY: '', P: 'a.b.c', '12': 'digits', BIG: 'x'.repeat(64 << 10) }),
);
const expand = (text: string, isHeredoc?: true) =>
  expandWord(text, { variables, escape: '\\', ...(isHeredoc && { isHeredoc }) });

t.test('expandWord removes quotes and substitutes variables as a shell does', async (t) => {
  const cases = {
    '$A-${A}x$Ax': 'one-onex',
    '$12a $ $-': 'digitsa $ $-',
    '"$A \'b\'" \'$A "b" \\\'': 'one \'b\' $A "b" \\',
    '\\$A \\n "\\$ \\n \\\\ \\""': '$A n $ \\n \\ "',
    '${A:-d} ${EMPTY:-d} ${NONE:-d} ${EMPTY-d} ${NONE-d}': 'one d d  d',
    '${A:+s} ${EMPTY:+s} ${EMPTY+s} ${NONE+s}.': 's  s .',
    '${A:?m}${EMPTY?m}${NONE}': 'one',
    '${NONE:-"a}"${A}/b}': 'a}one/b',
    '${P#*.} ${P##*.} ${P#?} ${P#b}': 'b.c c .b.c a.b.c',
    '${P%.*} ${P%%.*} ${P%b}': 'a.b a a.b.c',
    '${P/./$A} ${P//./$&} ${P/.} ${P/b*/x}': 'aoneb.c a$&b$&c ab.c a.x',
  };
  for (const [text, expected] of Object.entries(cases)) t.equal(expand(text), expected, text);
  t.equal(expand('"$A" \'$A\' \\$A \\"', true), '"one" \'one\' $A \\"', 'a here-document keeps its quotes');
  t.equal(expand('$BIG$BIG').length, 128 << 10);
  t.equal(expand(`${'${N:-'.repeat(99)}x${'}'.repeat(99)}${'""'.repeat(200)}`), 'x');
});

t.test('expandWord throws a specific error for a malformed, too large or too deeply nested word', async (t) => {
  const cases = {
    '"a': 'missing " in "a',
    "'a": "missing ' in 'a",
    '${A': 'missing } in ${A',
    '${}': 'bad substitution in ${}',
    '${A!b}': 'bad substitution in ${A!b}',
    '${EMPTY:?}': 'EMPTY: is not set',
    '${NONE?give it}': 'NONE: give it',
    $BIG$BIG$A: 'the variables expand to more than 128 KiB',
    [`${'${N:-'.repeat(100)}x${'}'.repeat(100)}`]: 'the variables are nested too deeply',
  };
  for (const [text, message] of Object.entries(cases))
    t.equal(await describeFailure(() => expand(text)), `INSTRUCTION_FAILED: ${message}`);
});

t.test('parseModeChange accepts an octal mode for --chmod, or a symbolic mode as in chmod(1)', async (t) => {
  const cases = [
    ['04755', 0o600, 0o4755],
    ['7', 0o644, 0o007],
    ['+x', 0o640, 0o751],
    ['go-rw', 0o666, 0o600],
    ['u=r,g+ws,o=', 0o4747, 0o2460],
    ['a+X', 0o600, 0o600],
    ['a+X', 0o700, 0o711],
    ['u+st,o+t', 0o000, 0o5000],
  ] as const;
  for (const [text, mode, expected] of cases)
    t.equal(parseModeChange(text)({ type: '0', mode, uid: 0, gid: 0, mtime: 0 }), expected, text);
  t.equal(parseModeChange('a+X')(newDirectory({ mode: 0o600 })), 0o711);
  for (const text of ['8', '17777', '7x', 'u', 'z+x', 'u+x,'])
    t.throws(() => parseModeChange(text), { message: `--chmod must be a mode such as 755, not "${text}"` });
});

t.test('parseBoolean accepts only true and false, and parseCount only a number of up to ten digits', async (t) => {
  t.strictSame(
    [parseBoolean('x', 'TRUE'), parseBoolean('x', 'false'), parseCount('x', '4294967294')],
    [true, false, 4_294_967_294],
  );
  for (const text of ['1', 'untrue', 'truer'])
    t.throws(() => parseBoolean('ro', text), { message: `ro must be true or false, not "${text}"` });
  for (const text of ['-1', '1s', '', '12345678901'])
    t.throws(() => parseCount('uid', text), { message: `uid must be a number, not "${text}"` });
});
