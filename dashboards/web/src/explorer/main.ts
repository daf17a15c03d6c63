import "rapidoc";
import { mount } from "svelte";

import "../style/fonts.css";
import "../style/tokens.css";
import "../style/common.css";
import "./explorer.css";
import { applyTheme } from "../state/theme.svelte";
import Explorer from "./Explorer.svelte";
import { endStreams } from "./streams";

endStreams();
applyTheme();
mount(Explorer, { target: document.getElementById("app")! });
