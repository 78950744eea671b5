import "./cluster.css";
import "./map/map.css";

export { MapPage } from "./map/MapPage";
export { OverviewPage } from "./overview/OverviewPage";
export { VendorsPage } from "./vendors/VendorsPage";
