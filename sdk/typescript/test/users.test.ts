import assert from "node:assert/strict";
import { test } from "node:test";
import { userTopic } from "../src/index.ts";

test("a user's name is escaped as the server escapes it", () => {
  assert.equal(userTopic("users.{user}.>", "app:auth0|1-2_3+4"), "users.app:auth0|1-2_3+4.>");
  assert.equal(userTopic("{user}", "é@a.b*>{~$&\t"), "~C3~A9@a~2Eb~2A~3E~7B~7E~24~26~09");
  assert.throws(() => userTopic("users.{name}", "al"), TypeError);
});
