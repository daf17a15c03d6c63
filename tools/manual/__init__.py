"""The manual as a site: the pages of the repository, and a reference generated from the code."""
