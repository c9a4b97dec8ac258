// Taking over credentials that have stopped with the rights of their holder.

import { ApiError, call, path } from '../api';
import { type Field, type Values, openDialog, showWarnings } from '../form';
import { change } from '../live';
import type { Entity, TakeOverCredentialResponse } from '../openapi';
import type { Webhook } from '../openapi_v2';
import { Code } from '../ui';
import { Warnings } from './lineage';

export const takeOver = async (id: string) =>
  (await change<TakeOverCredentialResponse>(path`POST /v1/credential/${id}/take-over`)).key;

/** A webhook keeps the URL that its former holder chose, so the new one must see it. */
async function fieldOf({ id, kind, name, details }: Entity): Promise<Field> {
  const webhook = kind === 'webhook' && (await call<Webhook>(path`GET /v2/webhooks/${id.split(':')[1]}`));
  return { name: id, label: name, type: 'checkbox', hint: webhook ? `Sends to ${webhook.endpointUrl}` : details };
}

/** Shows the warnings of a change, and offers to take over the credentials that it has stopped. */
export async function offerTakeOver({ stopped = [], warnings = [] }: { stopped?: Entity[]; warnings?: string[] }) {
  const title = 'Credentials that the user held';
  const offered = stopped.filter((entity) => entity.kind !== 'join-token');
  if (offered.length === 0) return showWarnings(title, warnings);
  const content = (
    <>
      <Warnings texts={warnings} />
      <p>
        A credential that you take over works for as long as you have its rights. It gets a new secret, unless it is a
        log stream.
      </p>
    </>
  );
  async function action(values: Values) {
    if (Object.keys(values).length === 0) throw new ApiError('Choose the credentials to take over, or cancel.');
    const results = [];
    // A failure must not lose the secrets that were already replaced.
    for (const { id, kind, name } of offered.filter((entity) => entity.id in values)) {
      const result = await takeOver(id).then(
        (key) =>
          kind === 'stream' ? (
            <p>The log stream continues, with the secret of its receiver.</p>
          ) : (
            <Code text={key} what={`the secret of ${name}`} />
          ),
        (error) => <Warnings texts={[error.message]} />,
      );
      results.push(<h3>{name}</h3>, result);
    }
    if (Object.keys(values).every((id) => id.startsWith('stream:'))) return openDialog({ title, content: results });
    openDialog({ title: 'New secrets', content: [<p>Copy them now. They will not be shown again.</p>, results] });
  }
  const fields = await Promise.all(offered.map(fieldOf));
  openDialog({ title, content, fields, action, submit: 'Take over', isWide: true });
}
