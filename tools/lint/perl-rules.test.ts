/** Tests the rules that `make check` applies to the product's Perl. */
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';
import { findPerlProblems, hasInlinePerl } from './perl-rules.ts';

t.test(
  'findPerlProblems reports undeclared names and loaded code, without running the program',
  needs('perl'),
  async (t) => {
    for (const [program, expected] of [
      ['eval { print 1 }; die', /^$/],
      ['$end = 1', /Global symbol "\$end"/],
      ['syscall 157, PR_MISSPELLED', /Bareword "PR_MISSPELLED"/],
      ['use strict', /loads strict\.pm/],
      ['print $!{ENOENT}', /loads Errno\.pm/],
      ['require POSIX', /while it runs/],
      ['eval "use POSIX"', /while it runs/],
    ] as const)
      t.match(findPerlProblems(program).join(), expected, program);
  },
);

t.test('hasInlinePerl finds Perl programs in argument lists and shell scripts', async (t) => {
  const inline = ["spawn('perl', ['-e', text])", "[readOnlyPerl, '-e', text]", "perl -ne 'print'"];
  const others = ["['perl', '-e', perlProgram('pause')]", 'perl -e "$2"', 'command -v perl'];
  t.strictSame([...inline, ...others].filter(hasInlinePerl), inline);
});
