// Fields in which the user chooses from names that exist.

import { ApiError, asError } from './api';
import type { Field, Picker, Values } from './form';
import { can, isLimited, live } from './live';
import { canGiveTag } from './machines/owners';
import './pickers.css';
import { parseDuration, words } from './text';
import type { User } from './types';
import { definesAllTags, readTags } from './users/list';

/** Descriptions of the scopes. */
const SCOPES = {
  all: 'Everything',
  'devices:core': 'Nodes',
  'devices:routes': 'Routes',
  'devices:posture_attributes': 'Posture',
  users: 'Users',
  services: 'Services',
  dns: 'DNS',
  policy_file: 'Policy',
  auth_keys: 'Pre-auth keys',
  api_access_tokens: 'API keys',
  oauth_keys: 'OAuth clients',
  federated_keys: 'Federation',
  webhooks: 'Webhooks',
  feature_settings: 'Settings',
  'logs:configuration': 'Audit log',
  recordings: 'Recordings',
  cluster: 'Cluster',
};

const Toggle = (props: { text: string; label?: string; isOn: boolean; onClick: () => void }) => (
  <button type="button" class="pick" aria-label={props.label} aria-pressed={props.isOn} onClick={props.onClick}>
    {props.text}
  </button>
);

export const pickFrom =
  (names: string[], label = (name: string) => name): Picker =>
  (chosen, choose) => (
    <div class="picks">
      {names.map((name) => {
        const isOn = chosen.includes(name);
        const onClick = () => choose(isOn ? chosen.filter((other) => other !== name) : [...chosen, name]);
        return <Toggle key={name} text={label(name)} isOn={isOn} onClick={onClick} />;
      })}
    </div>
  );

/** Offers only the scopes that the session has, because the server refuses others. */
const pickScopes: Picker = (chosen, choose) => {
  function toggle(area: string, scope: string, text: string, title: string) {
    const [isOn, others] = [
      chosen.includes(scope),
      chosen.filter((other) => other !== area && other !== `${area}:read`),
    ];
    const onClick = () => choose(isOn ? others : [...others, scope]);
    return can(scope) && <Toggle text={text} label={`${text}: ${title}`} isOn={isOn} onClick={onClick} />;
  }
  const readable = Object.entries(SCOPES).filter(([area]) => can(`${area}:read`));
  return (
    <div class="scopes">
      {readable.map(([area, title]) => (
        <div key={area}>
          <span>{title}</span>
          {area !== 'recordings' && toggle(area, area, 'Write', title)}
          {toggle(area, `${area}:read`, 'Read', title)}
        </div>
      ))}
    </div>
  );
};

export const scopesField = (scopes: string[]): Field => ({
  name: 'scopes',
  label: 'Scopes',
  value: scopes.join(', '),
  hint: 'Write access includes read access. Playing recordings is not part of Everything.',
  picker: pickScopes,
});

/** The server accepts a tag that the policy does not define, but no rule can then give its nodes access. */
function checkTags(chosen: string[]) {
  const defined = can('policy_file:read') && !isLimited() && !definesAllTags() && readTags().data;
  const tag = defined && chosen.find((one) => !defined.includes(one));
  if (!tag) return false;
  return tag.startsWith('tag:')
    ? `The policy does not define ${tag}. Add it to \`tagOwners\` first.`
    : `Write the tag as tag:${tag}.`;
}

export const tagsField = (known: string[], hint: string, tags: string[] = []): Field => ({
  name: 'tags',
  label: 'Tags',
  value: tags.join(', '),
  hint,
  isOptional: true,
  picker: pickFrom(known.filter((tag) => canGiveTag(live.session!, tag) || tags.includes(tag))),
  check: (text) => checkTags(words(text).filter((tag) => !tags.includes(tag))),
});

export const userField = (users: User[], hint: string): Field => ({
  name: 'user',
  label: 'User',
  hint,
  suggestions: users.map((user) => user.name).sort(),
});

/** Returns a handler that shows a refusal of the input at the field that `fieldOf` names, if it names one. */
export const blame = (fieldOf: (error: ApiError) => string | false) => (thrown: unknown) => {
  const error = asError(thrown);
  const field = [400, 404, 409].includes(error.status) && fieldOf(error);
  throw field ? new ApiError(error.message, error.status, `body.${field}`) : error;
};

/** Returns the milliseconds in the field with this name. */
export function durationIn(values: Values, name: string) {
  const ms = parseDuration(values[name]);
  if (ms === 0) throw new ApiError('Enter a duration such as 30m, 8h or 2d.', 400, `body.${name}`);
  return ms;
}
