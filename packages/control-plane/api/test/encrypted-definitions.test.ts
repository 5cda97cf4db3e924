import { encryptAnnotation, isEncryptedLikeSecrets } from '@flotilla/api';
import t from 'tap';

void t.test('a custom resource is encrypted if its definition asks for it, or if 0.2.0 encrypted it', async (t) => {
  const judge = (name: string, value?: string) =>
    isEncryptedLikeSecrets({ metadata: { name, annotations: value ? { [encryptAnnotation]: value } : undefined } });
  t.strictSame([judge('a.example.com', 'true'), judge('helmreleases.apps.clusternet.io')], [true, true]);
  t.strictSame(
    [judge('a.example.com'), judge('a.example.com', 'false'), judge('subscriptions.apps.clusternet.io')],
    [false, false, false],
  );
});
