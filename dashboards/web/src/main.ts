import { mount } from "svelte";

import "./style/fonts.css";
import "./style/tokens.css";
import "./style/common.css";
import "./style/base.css";
import { repairLanguage } from "./lib/language";
import App from "./shell/App.svelte";
import { applyTheme } from "./state/theme.svelte";

repairLanguage();
applyTheme();
mount(App, { target: document.getElementById("app")! });
