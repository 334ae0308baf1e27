// A dialog that sends one action. Its fields, path and command line come from the action's schema.
import { get, newKey, send } from "../../http.js";
import { withinGrants } from "../../permissions.js";
import { watch } from "../../store.js";
import { h } from "../dom.js";
import { showDurationWarnings } from "../operation_toast.js";
import { commandText, withoutSecrets } from "./cli_and_rest.js";
import { confirm } from "./dialog.js";
import { form } from "./form.js";

/**
 * `action`: its name in /v1/schema. `fixed`: values that the user does not choose; `shown`: other texts for them on the
 * command line. `formOptions`: as in `form`. `adjust(values)`: the values to send. `isReady(values)`:
 * whether they change something. `done(answer, values)` is called after the request. `alsoWatch`: a list in the store
 * that the notes and `isReady` depend on. `extraFields`: schemas of fields that the action does not have. They
 * are not in the body; `why` goes to the event log. `details`: elements below `text`. `beforeSending(body)` is awaited, and
 * prevents the request by throwing a Problem. `others` are those of `confirm`.
 */
export async function actionDialog({
  action,
  fixed,
  shown = {},
  text,
  details = [],
  formOptions = {},
  adjust = (values) => values,
  isReady = () => true,
  alsoWatch = "",
  extraFields = {},
  beforeSending,
  done,
  ...others
}) {
  const definition = (await get("/v1/schema"))[action];
  if (document.querySelector("dialog[open]")) return; // a second click while the schema was loaded
  const { method, path_fields: pathFields } = definition;
  const schema = { ...definition.schema, properties: { ...definition.schema.properties, ...extraFields } };
  const without = [...Object.keys(fixed), ...(formOptions.without ?? [])];
  const fields = form(schema, withinGrants(action, definition.schema, { groups: ["what"], ...formOptions, without }));
  const pathOf = (values) => definition.path.replace(/\{(\w+)\}/g, (_, name) => encodeURIComponent(values[name]));
  const readValues = () => ({ ...fixed, ...adjust(fields.values()) });
  const isInBody = (name) => !pathFields.includes(name) && !(name in extraFields);
  const bodyOf = (values) => Object.fromEntries(Object.entries(values).filter(([name]) => isInBody(name)));
  const schemas = { ...schema.properties, ...fields.schemas };
  const { box, updateButton } = confirm({
    body: [text && h("p", {}, text), ...details, fields.element],
    wide: "with-form",
    equivalent: () => ({
      line: commandText(definition, { ...readValues(), ...shown }, schemas),
      method,
      path: pathOf(readValues()),
      body: withoutSecrets(bodyOf(readValues()), schemas),
    }),
    isReady: () => isReady(adjust(fields.values())),
    showFaults: fields.showErrors,
    async action() {
      const values = readValues();
      await beforeSending?.(bodyOf(values));
      const answer = await send(method, pathOf(values), bodyOf(values), newKey(), extraFields.why && values.why);
      showDurationWarnings(answer);
      done(answer, values);
    },
    ...others,
  });
  if (!others.name) fields.focus();
  if (!alsoWatch) return;
  const stop = watch(alsoWatch, () => {
    fields.update();
    updateButton();
  });
  box.addEventListener("close", stop);
}
