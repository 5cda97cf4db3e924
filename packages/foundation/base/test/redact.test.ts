/** Tests that `redact` and `errorMessageOf` keep secrets out of messages. */
import t from 'tap';
import { errorMessageOf, redact } from '@flotilla/base';

void t.test('redact removes a secret in its plain, trimmed, escaped, URL-encoded and base64 forms', (t) => {
  const cases: readonly (readonly [text: string, secrets: readonly (string | undefined)[], result: string])[] = [
    ['login hunter2 failed: hunter2', ['hunter2'], 'login *** failed: ***'],
    ['invalid header "Bearer a\\nb"', ['a\nb'], 'invalid header "Bearer ***"'],
    ['wrong password hunter2.', ['hunter2\n'], 'wrong password ***.'],
    ['GET /?password=a%26b', ['a&b'], 'GET /?password=***'],
    ['Basic dXNlcjpwYXNz', ['user:pass'], 'Basic ***'],
    ['key-and-more', ['key', 'key-and-more'], '***'],
    ['nothing to hide', ['', undefined], 'nothing to hide'],
  ];
  for (const [text, secrets, result] of cases) t.equal(redact(text, secrets), result, text);
  t.end();
});

void t.test('errorMessageOf omits the excerpt of the input from a JSON syntax error', (t) => {
  for (const text of ['hunter2', '{"password":hunter2}', `["${'x'.repeat(50)}", "hunter2",, "${'y'.repeat(50)}"]`]) {
    const error = t.throws(() => JSON.parse(text) as unknown, SyntaxError);
    t.match(errorMessageOf(error), /^invalid character '.' in JSON$/);
  }
  t.equal(errorMessageOf(new Error('"x" is not valid JSON')), '"x" is not valid JSON');
  t.end();
});
